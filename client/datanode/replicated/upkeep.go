package replicated

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
)

const (
	// An engine hangs if one call takes hangRounds rounds. A pause of the process doesn't count.
	hangRounds = 5
	// An idle region keeps write ids of up to maxIdleIDBytes. More expire after expiryRounds.
	maxIdleIDBytes = 16 << 10
	expiryRounds   = int(writeids.Lifetime/maintenanceInterval) + 2
)

// upkeep is the state of a replica's periodic work.
type upkeep struct {
	// seen has been the end of the log for idleRounds.
	seen       datanode.Position
	idleRounds int
	running    atomic.Bool
	// settled is the last entry that all replicas were told to apply.
	settled atomic.Uint64
	// applyRounds counts from 1 while an engine applies a batch, and is 0 otherwise.
	applyRounds  atomic.Int64
	reportedHang bool
}

// runUpkeep runs one round. What may wait runs in work.
func (r *replica) runUpkeep(work *sync.WaitGroup) {
	r.watchApply()
	u, end := &r.upkeep, r.LogEnd()
	if u.idleRounds++; u.seen != end {
		u.seen, u.idleRounds = end, 0
		return
	}
	expires := u.idleRounds%expiryRounds == 0 && r.current.Load().ids.Bytes() > maxIdleIDBytes
	if !expires && u.settled.Load() == end.Seq || u.running.Swap(true) {
		return
	}
	work.Go(func() {
		defer u.running.Store(false)
		if expires {
			r.expireWriteIDs()
		} else if r.settle(end) {
			u.settled.Store(end.Seq)
		}
	})
}

func (r *replica) watchApply() {
	u := &r.upkeep
	rounds := u.applyRounds.Load()
	if rounds > 0 && u.applyRounds.CompareAndSwap(rounds, rounds+1) && rounds >= hangRounds {
		r.s.node.ReportHang(r.info.Region, time.Duration(rounds)*maintenanceInterval)
		u.reportedHang = true
	} else if u.reportedHang {
		r.s.node.ReportHang(r.info.Region, 0)
		u.reportedHang = false
	}
}

// checkNotHanging keeps a follower with a hanging engine out of the in-sync set.
func (r *replica) checkNotHanging() error {
	if r.upkeep.applyRounds.Load() > hangRounds {
		return metasrv.ErrNotReady.With("region %s: the storage engine hangs", r.info.Region)
	}
	return nil
}

// expireWriteIDs lets a leader advance the clock of the log, which otherwise only writes do.
func (r *replica) expireWriteIDs() {
	if state := r.s.node.State(r.info.Region); state.Leads() {
		route := &datanode.Route{RegionId: uint64(state.Region), ReplicaId: uint64(r.info.ID), LeaderEpoch: state.Epoch}
		_, _ = r.appendSchemaEntry(r.s.stopped, route, forExpiry) // it is repeated
	}
}

// settle applies what is committed, and reports whether that includes end. A leader also tells its
// followers, which otherwise learn of a commit only with the next write.
func (r *replica) settle(end datanode.Position) bool {
	unapplied := r.applied() != end
	committed, err := r.s.node.ProbeFollowers(r.ctx, r.info.Region)
	leads := err == nil && committed >= end.Seq && r.commit(end)
	if r.applyCommitted(end.Seq) != nil {
		return false
	}
	if leads && unapplied {
		_, _ = r.s.node.ProbeFollowers(r.ctx, r.info.Region) // it only compares the outcomes
	}
	return r.applied().Seq >= end.Seq
}
