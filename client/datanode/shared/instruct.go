package shared

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// instruct executes an instruction of metasrv. It never waits for the engine or the store.
func (n *Node[R]) instruct(_ context.Context, instruction *metasrvpb.Instruction) error {
	switch i := instruction.GetInstruction().(type) {
	case *metasrvpb.Instruction_OpenSharedRegions:
		failed := client.ReplicaErrors{}
		for _, config := range i.OpenSharedRegions.GetConfigs() {
			if err := n.own(i.OpenSharedRegions.GetTable(), config); err != nil {
				failed[metasrv.ReplicaID(config.GetLeaderReplicaId())] = err
			}
		}
		if len(failed) > 0 {
			return failed
		}
		return nil
	case *metasrvpb.Instruction_PromoteRegion:
		config := i.PromoteRegion.GetConfig()
		if o := n.lookup(metasrv.RegionID(config.GetRegionId())); o != nil && config.GetLeaderReplicaId() == i.PromoteRegion.GetReplicaId() {
			return n.own(o.definition(), config)
		}
		return errNoReplica(config.GetRegionId(), i.PromoteRegion.GetReplicaId())
	case *metasrvpb.Instruction_DemoteRegion:
		return n.demote(i.DemoteRegion)
	case *metasrvpb.Instruction_DropRegion:
		return n.drop(i.DropRegion)
	}
	return metasrv.InvalidArgument("instruction", "is none that a datanode on shared storage executes")
}

func errNoReplica(region, replica uint64) error {
	return fmt.Errorf("replica %d of region %s: %w", replica, metasrv.RegionID(region), datanode.ErrNotFound)
}

// regionInfo describes the region of config. It refuses a region that this node can't own.
func (n *Node[R]) regionInfo(table *metasrvpb.Table, config *metasrvpb.RegionConfig) (RegionInfo, error) {
	replicas, owner := config.GetReplicas(), config.GetLeaderReplicaId()
	info, err := n.replicaInfo(table, metasrv.RegionID(config.GetRegionId()), metasrv.ReplicaID(owner), config.GetLeaderEpoch())
	if err == nil && (info.Epoch == 0 || owner == 0 || len(replicas) != 1 || replicas[0].GetReplicaId() != owner) {
		return RegionInfo{}, metasrv.InvalidArgument("config", "must have a leader_epoch, and the leader as its only replica")
	}
	info.Watermark = datanode.Position{Epoch: config.GetWatermarkEpoch(), Seq: config.GetWatermarkSequence()}
	return info, err
}

// replicaInfo describes a region of this node's store. replica may be 0.
func (n *Node[R]) replicaInfo(table *metasrvpb.Table, region metasrv.RegionID, replica metasrv.ReplicaID, epoch uint64) (RegionInfo, error) {
	switch {
	case table.GetId() == 0 || table.GetId() != uint64(region.Table()):
		return RegionInfo{}, metasrv.InvalidArgument("table", "is missing, or doesn't have region %s", region)
	case table.GetSharedStoreId() != n.store.id:
		return RegionInfo{}, metasrv.InvalidArgument("table.shared_store_id", "is %d, but node %s serves only tables in shared store %d",
			table.GetSharedStoreId(), n.cfg.ID, n.store.id)
	}
	if err := n.checkRegistered(); err != nil {
		return RegionInfo{}, err
	}
	return RegionInfo{
		Cluster: n.clusterID(), Table: table, Region: region, Epoch: epoch,
		Prefix: fmt.Sprintf("%s%d/", tableInfo(n.clusterID(), region.Table()).Prefix, region.Number()),
		Units:  n.cfg.Units.Replica(region, replica),
	}, nil
}

// own makes this node the owner of a region in the epoch of config. The region opens in the
// background. If the opening of that epoch has ended, own returns the cause.
func (n *Node[R]) own(table *metasrvpb.Table, config *metasrvpb.RegionConfig) error {
	info, err := n.regionInfo(table, config)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopped {
		return metasrv.ErrNotReady.With("the datanode is stopping")
	}
	old := n.regions[info.Region]
	if old != nil {
		if replaced, err := old.update(table, config); !replaced {
			return err
		}
		old.end(errReplaced)
	}
	o := &opening[R]{
		node: n, info: info, replica: metasrv.ReplicaID(config.GetLeaderReplicaId()), config: config, table: table,
		watermark: info.Watermark, opened: make(chan struct{}), closed: make(chan struct{}),
	}
	o.info.owner = o
	o.ready = o.opened
	o.epoch.Store(info.Epoch)
	o.ctx, o.cancel = context.WithCancelCause(context.Background())
	n.regions[info.Region] = o
	n.cfg.Keeper.Lead(info.Region, o.replica, info.Epoch)
	n.running.Go(func() { o.run(old) })
	n.heartbeats.Beat()
	return nil
}

// update applies a definition and a configuration, or reports that they need a new opening. Node.mu
// is held.
func (o *opening[R]) update(table *metasrvpb.Table, config *metasrvpb.RegionConfig) (replaced bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch epoch := config.GetLeaderEpoch(); {
	case epoch > o.config.GetLeaderEpoch() && o.canStayOpen(table, config):
		o.config = config
	case epoch > o.config.GetLeaderEpoch():
		return true, nil
	case epoch < o.config.GetLeaderEpoch() || config.GetLeaderReplicaId() != uint64(o.replica):
		return false, o.errStale()
	case o.isReleased():
		return false, context.Cause(o.ctx)
	case config.GetConfVersion() > o.config.GetConfVersion():
		o.config = config
	}
	if o.ctx.Err() == nil && table.GetSchemaVersion() > o.table.GetSchemaVersion() {
		o.redefine(table, config.GetLeaderEpoch())
	}
	return false, nil
}

// errStale returns the error for an outdated instruction. o.mu is held.
func (o *opening[R]) errStale() error {
	return fmt.Errorf("region %s is at epoch %d here: %w", o.info.Region, o.config.GetLeaderEpoch(), datanode.ErrStaleEpoch)
}

// demote ends an opening. The reports show it as demoted once the region is closed.
func (n *Node[R]) demote(i *metasrvpb.DemoteRegion) error {
	config := i.GetConfig()
	n.mu.Lock() // own must see the epoch of config
	defer n.mu.Unlock()
	o := n.regions[metasrv.RegionID(config.GetRegionId())]
	if o == nil || uint64(o.replica) != i.GetReplicaId() {
		return errNoReplica(config.GetRegionId(), i.GetReplicaId())
	}
	o.mu.Lock()
	switch order := cmp.Compare(config.GetLeaderEpoch(), o.config.GetLeaderEpoch()); {
	case order < 0:
		defer o.mu.Unlock()
		return o.errStale()
	case order > 0 || config.GetConfVersion() > o.config.GetConfVersion():
		o.config = config
	}
	o.mu.Unlock()
	if o.end(errDemoted); !errors.Is(context.Cause(o.ctx), errDemoted) {
		return context.Cause(o.ctx)
	}
	return nil
}

// drop closes and forgets a region. It deletes no object, because the region may have a new owner.
func (n *Node[R]) drop(i *metasrvpb.DropRegion) error {
	o := n.lookup(metasrv.RegionID(i.GetRegionId()))
	switch {
	case o == nil:
		return nil
	case uint64(o.replica) != i.GetReplicaId():
		return errNoReplica(i.GetRegionId(), i.GetReplicaId())
	case i.GetLeaderEpoch() < o.epoch.Load():
		o.mu.Lock()
		defer o.mu.Unlock()
		return o.errStale()
	}
	n.dropOpening(o)
	return nil
}

func (n *Node[R]) dropOpening(o *opening[R]) {
	o.end(errDropped)
	o.mu.Lock()
	o.dropped = true
	o.mu.Unlock()
	n.forgetIfDropped(o)
}

// forgetIfDropped removes an opening that is dropped and closed.
func (n *Node[R]) forgetIfDropped(o *opening[R]) {
	n.mu.Lock()
	defer n.mu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.dropped && isClosed(o.closed) && n.regions[o.info.Region] == o {
		delete(n.regions, o.info.Region)
	}
}
