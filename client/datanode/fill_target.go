package datanode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var (
	// errNotFilling means that a filler has nothing to do any more.
	errNotFilling = errors.New("the replica is not being filled")
	// errSourceNotReady means that one source of a merge has not got its configuration yet.
	errSourceNotReady = errors.New("a source doesn't name the target")
	// errFinalFill marks the error of a FinalFillStore's final Fill, which is not retried.
	errFinalFill = errors.New("prepare the switch")
)

func (s ReplicaState) isFilling() bool { return s.Config.GetLineage().GetFilling() }

func (s ReplicaState) isSealed() bool { return s.Config.GetLineage().GetSealed() }

func (m *Manager) fillStore() (FillStore, error) {
	if store, ok := m.cfg.Store.(FillStore); ok {
		return store, nil
	}
	return nil, metasrv.ErrNodeLacksAbility.With("this datanode can't split or merge regions")
}

// createTarget creates the local replica of the target as a learner without a leader, unless it
// exists. It returns errNotFilling if the region is in use.
func (f *filler) createTarget(ctx context.Context, table *metasrvpb.Table) error {
	if f.m.state(f.id()).ID == 0 {
		if err := f.m.creations.Acquire(ctx, 1); err != nil {
			return err
		}
		defer f.m.creations.Release(1)
	}
	return f.m.withStorage(ctx, f.id(), func(g *region, state ReplicaState) error {
		switch {
		case state.ID != 0 && state.ID != f.replica:
			return fmt.Errorf("region %s: replica %s is here: %w", g.id, state.ID, ErrExists)
		case state.Damage != nil:
			return state.Damage
		case state.LogEnd.Seq > 0 || state.Epoch > 1:
			return errNotFilling
		case state.isFilling():
			return g.setSchema(ctx, &metasrvpb.SetSchema{TableId: uint64(g.id.Table()), TableName: table.GetTableName(), Schema: table.GetSchema()})
		}
		config := &metasrvpb.RegionConfig{RegionId: uint64(g.id), LeaderEpoch: 1, ConfVersion: 1, Lineage: proto.CloneOf(f.target.Lineage)}
		config.Lineage.Filling = true
		for _, r := range f.target.Replicas {
			config.Replicas = append(config.Replicas, &metasrvpb.ReplicaConfig{ReplicaId: r.GetReplicaId(), Peer: &metasrvpb.Peer{Id: r.GetNodeId()}, Learner: true})
		}
		if state.ID != 0 { // Create was interrupted before it stored the configuration
			return f.m.cfg.Store.Assign(ctx, g.id, assignmentIn(config, f.replica))
		}
		return g.create(ctx, f.replica, config, table)
	})
}

// giveUpIfDiskIsFull deletes the target if the disk refuses writes, and returns an error from then
// on. That frees the space before metasrv has rolled the procedure back.
func (f *filler) giveUpIfDiskIsFull(ctx context.Context) error {
	diskErr := cmp.Or(f.diskErr, f.m.cfg.Store.LastDiskError())
	if diskErr == nil || f.target.Lineage.Truncated {
		return nil
	}
	f.report.Store(nil) // first, so that no heartbeat has both a later seal and the deleted rows
	if !slices.ContainsFunc(f.sources(), func(s ReplicaState) bool { return f.isNamedBy(s) && !s.isSealed() }) {
		return diskErr // the switch may have happened
	}
	f.diskErr = diskErr
	return errors.Join(diskErr, f.m.withStorage(ctx, f.id(), func(_ *region, state ReplicaState) error {
		if state.ID != f.replica || !state.isFilling() || state.LogEnd.Seq > 0 {
			return nil
		}
		return f.m.cfg.Store.Drop(ctx, state)
	}))
}

// prioritizeIfAwaited lets a replica go before the rest of its table, if a request for epoch needs
// its role or its first lease.
func (m *Manager) prioritizeIfAwaited(state ReplicaState, epoch uint64) {
	awaited := epoch > state.Epoch || epoch == state.Epoch && state.Leads() && !m.cfg.Leases.Lease(state.Region, epoch).Granted
	if heartbeats, ok := m.cfg.Heartbeats.(interface{ Prioritize(metasrv.RegionID) }); ok && awaited {
		heartbeats.Prioritize(state.Region)
	}
}

// finishFill prepares a target's replica for its first role, in config. The replica must have
// exactly the entries that the switch has recorded. Otherwise it takes no role until it has left
// the in-sync set, and then starts empty. g.storage is held.
func (g *region) finishFill(ctx context.Context, state ReplicaState, config *metasrvpb.RegionConfig) error {
	if !state.isFilling() {
		return nil
	}
	if err := g.m.stopFillers(ctx, state); err != nil || state.Config.Lineage.Truncated || state.LogEnd.Seq > 0 {
		return err
	}
	store, err := g.m.fillStore()
	if err != nil {
		return err
	}
	filled, err := store.Filled(ctx, state.Region)
	if err != nil {
		return err
	}
	switch ends := positionsOf(config.GetLineage().GetSources()); {
	case len(ends) > 0 && slices.Equal(filled, ends):
		return store.FinishFill(ctx, state.Region)
	case leader.ReplicaIn(config, uint64(state.ID)).GetInSync():
		return fmt.Errorf("region %s: the data folder is an older copy: the replica has its sources up to %v, not %v", state.Region, filled, ends)
	}
	if err := g.drop(ctx, state, "it lacks rows of its sources, so the region leader sends it a copy"); err != nil {
		return err
	}
	return g.create(ctx, state.ID, config, state.Table)
}

func positionsOf(sources []*metasrvpb.SourceRegion) (ends []Position) {
	for _, s := range sources {
		ends = append(ends, Position{s.GetLogEpoch(), s.GetLogSequence()})
	}
	return ends
}
