package shared

import (
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// defineRetryInterval is the pause between two attempts to store a new definition.
const defineRetryInterval = time.Second

// definition returns the newest definition of the region's table.
func (o *opening[R]) definition() *metasrvpb.Table {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table
}

// readiness returns o.ready.
func (o *opening[R]) readiness() <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ready
}

// canStayOpen reports whether the region can stay open in the higher epoch of config, as after a
// rename. Each new owner gets a new replica id, so no other process has owned the region between
// two epochs of one replica. The engine's fence therefore still holds. o.mu is held.
func (o *opening[R]) canStayOpen(table *metasrvpb.Table, config *metasrvpb.RegionConfig) bool {
	if engine, ok := o.node.engine.(RenameIgnorer); !ok || !engine.IgnoresRenames() {
		return false
	}
	return config.GetLeaderReplicaId() == uint64(o.replica) && o.ctx.Err() == nil && isClosed(o.opened) &&
		table.GetSchemaVersion() > o.table.GetSchemaVersion() && table.GetState() == o.table.GetState()
}

// redefine takes a newer definition, and stores it in the background. In a higher epoch, requests
// wait for that, so that a restore finds each write under the name that it was made with. Node.mu
// and o.mu are held.
func (o *opening[R]) redefine(table *metasrvpb.Table, epoch uint64) {
	n := o.node
	o.table = table
	stored := make(chan struct{})
	if epoch > o.epoch.Load() {
		o.epoch.Store(epoch)
		o.ready = stored
		n.cfg.Keeper.Lead(o.info.Region, o.replica, epoch)
		n.heartbeats.Beat()
	}
	n.running.Go(func() {
		if o.storeDefinition() {
			close(stored)
			n.heartbeats.Beat()
		}
	})
}

// storeDefinition stores the newest definition, with retries. It returns false if the opening ends
// first. The next owner then stores the definition.
func (o *opening[R]) storeDefinition() bool {
	for logged := false; ; logged = true {
		err := o.node.catalog.define(o.ctx, o.definition())
		if err == nil {
			return true
		}
		if !logged && o.ctx.Err() == nil {
			o.node.cfg.Logger.Warn("a new definition of a table can't be stored yet", "region_id", o.info.Region, "error", err)
		}
		if !sleep.For(o.ctx, defineRetryInterval) {
			return false
		}
	}
}
