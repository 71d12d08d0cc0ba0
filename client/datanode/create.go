package datanode

import (
	"context"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// CreateReplica creates an empty replica of a new table, at the request of frontend.CreateTable. It
// can be repeated.
func (m *Manager) CreateReplica(ctx context.Context, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	// Read first, so that the replica isn't attributed to a later registration.
	incarnation := m.cfg.Heartbeats.Incarnation()
	config, id := request.GetConfig(), metasrv.ReplicaID(request.GetRoute().GetReplicaId())
	switch err := m.CheckAddressee(ctx, request.GetRoute()); {
	case err != nil:
		return nil, err
	case id == 0 || config.GetLeaderEpoch() == 0 || leader.ReplicaIn(config, uint64(id)) == nil:
		return nil, metasrv.InvalidArgument("config", "lacks the leader_epoch, or the replica of the route")
	case request.GetTable().GetId() == 0 || request.GetTable().GetId() != uint64(metasrv.RegionID(config.GetRegionId()).Table()):
		return nil, metasrv.InvalidArgument("table", "is missing, or doesn't have region %s", metasrv.RegionID(config.GetRegionId()))
	}
	err := m.withStorage(ctx, metasrv.RegionID(config.GetRegionId()), func(g *region, state ReplicaState) error {
		switch state.ID {
		case 0:
			return g.create(ctx, id, config, request.GetTable())
		case id:
			return state.Damage
		}
		return fmt.Errorf("region %s: replica %s is here: %w", g.id, state.ID, ErrExists)
	})
	if err != nil {
		return nil, err
	}
	m.cfg.Heartbeats.Beat()
	return &datanodepb.CreateReplicaResponse{Incarnation: incarnation}, nil
}

// create creates an empty replica. g.storage is held.
func (g *region) create(ctx context.Context, id metasrv.ReplicaID, config *metasrvpb.RegionConfig, table *metasrvpb.Table) error {
	state := ReplicaState{Region: g.id, ID: id, Table: table, Assignment: assignmentIn(config, id)}
	if leader.ReplicaIn(config, uint64(id)) == nil {
		state.Role = learnerRole
	}
	if err := g.m.cfg.Store.Create(ctx, state); err != nil {
		return err
	}
	g.verified.Store(true)
	g.lead()
	g.m.cfg.Logger.Info("region created", "region_id", g.id, "replica_id", id, "role", state.Role)
	return nil
}

// addLearner creates an empty replica for the region leader to fill.
func (m *Manager) addLearner(ctx context.Context, i *metasrvpb.AddLearner) error {
	id := metasrv.ReplicaID(i.GetReplicaId())
	return m.withStorage(ctx, metasrv.RegionID(i.GetConfig().GetRegionId()), func(g *region, old ReplicaState) error {
		g.closed.Store(g.closed.Load() && old.ID != id)
		if err := m.cfg.Store.LastDiskError(); err != nil || old.ID == id && old.Damage == nil {
			return err
		}
		if old.ID == id && (g.followed.Epoch != 0 || g.replaced == id) {
			// A filled learner must not become empty, because its leader may be adding it to the
			// in-sync set. Any other gets one more attempt. metasrv then adds another learner.
			return old.Damage
		}
		if old.ID != 0 {
			if err := old.checkReplaceable(id, i.GetConfig()); err != nil {
				return err
			}
			ctx, cancel := context.WithTimeout(ctx, dropTimeout)
			defer cancel()
			if err := g.drop(ctx, old, "it can't be read, and a learner replaces it"); err != nil {
				return err
			}
			g.replaced = old.ID
		}
		return g.create(ctx, id, i.GetConfig(), i.GetTable())
	})
}

// checkReplaceable returns nil if s is damaged, and no acknowledged write depends on it: it is the
// learner itself, or was removed before the learner was added.
func (s ReplicaState) checkReplaceable(learner metasrv.ReplicaID, config *metasrvpb.RegionConfig) error {
	switch {
	case s.ID == learner && s.Epoch != 0 && s.Role != learnerRole:
		return s.Damage // the instruction is outdated
	case s.ID != learner && (s.Damage == nil || s.ID > learner || leader.ReplicaIn(config, uint64(s.ID)) != nil):
		return fmt.Errorf("region %s: replica %s is here: %w", s.Region, s.ID, ErrExists)
	}
	return s.checkNotStale(config.GetLeaderEpoch(), config.GetConfVersion())
}
