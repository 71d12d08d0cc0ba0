package datanode

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addLearner creates an empty replica for the region leader to fill. An existing but unreadable
// learner is recreated, which is safe because no acknowledged write depends on a learner. An
// unreadable leftover of a removed replica is deleted first.
func (s *Service) addLearner(ctx context.Context, i *metasrvpb.AddLearner) error {
	config := i.GetConfig()
	region := metasrv.RegionID(config.GetRegionId())
	r, err := s.store.Replica(region)
	switch {
	case err == nil && uint64(r.ID()) != i.GetReplicaId():
		if err := cmp.Or(s.store.LastDiskError(), checkOldReplicaDeletable(r, i)); err != nil {
			return err
		}
		if _, err := s.dropReplica(ctx, region, r.ID(), config.GetLeaderEpoch(), "it can't be read, and was removed from the region"); err != nil {
			return err
		}
	case err == nil && r.DamageError() == nil:
		s.reopenReplica(r)
		return s.store.LastDiskError() // a disk error explains why heartbeats omit the replica
	case err == nil:
		if err := checkLearnerRecreatable(r, config); err != nil {
			return err
		}
		if _, err := s.dropReplica(ctx, region, r.ID(), config.GetLeaderEpoch(), "a learner that can't be read is made anew"); err != nil {
			return err
		}
	}
	r, err = s.store.Create(ctx, &tsdbpb.CreateRegionRequest{
		Route:       &tsdbpb.Route{RegionId: uint64(region), ReplicaId: i.GetReplicaId(), LeaderEpoch: config.GetLeaderEpoch()},
		ConfVersion: config.GetConfVersion(), Role: learnerRole,
		TableName: i.GetTable().GetTableName(), Schema: i.GetTable().GetSchema(), Table: i.GetTable(),
	})
	if err != nil {
		return err
	}
	s.logger.Info("learner added", "region_id", region, "replica_id", r.ID(),
		"leader_epoch", config.GetLeaderEpoch(), "conf_version", config.GetConfVersion())
	return r.UpdateState(ctx, func(state *store.State) error {
		if state.LeaderEpoch == config.GetLeaderEpoch() && state.ConfVersion == config.GetConfVersion() {
			state.Config = config
		}
		return nil
	})
}

// checkOldReplicaDeletable returns nil if r may be deleted to make room for a new learner with
// another replica id. r must be unreadable and already removed from the region. Heartbeats omit
// unreadable replicas, so metasrv would never drop r by itself.
//
// r counts as removed if the configuration omits it and the learner has a higher id, because
// replica ids only increase.
func checkOldReplicaDeletable(r *store.Replica, i *metasrvpb.AddLearner) error {
	isNamed := slices.ContainsFunc(i.GetConfig().GetReplicas(), func(c *metasrvpb.ReplicaConfig) bool { return c.GetReplicaId() == uint64(r.ID()) })
	if r.DamageError() != nil && uint64(r.ID()) < i.GetReplicaId() && !isNamed {
		state := r.State()
		return checkNotStale(&state, i.GetConfig().GetLeaderEpoch(), i.GetConfig().GetConfVersion())
	}
	return fmt.Errorf("region %s: replica %s is here: %w", r.Region(), r.ID(), store.ErrExists)
}

// checkLearnerRecreatable returns nil if the damaged replica r may be recreated as an empty
// learner. It fails if r is already a follower or leader, which means that the AddLearner
// instruction is outdated.
//
// If r's file was never readable, its role is unknown. Recreating r is still safe: heartbeats omit
// unreadable replicas, and metasrv promotes only reported replicas.
func checkLearnerRecreatable(r *store.Replica, config *metasrvpb.RegionConfig) error {
	state := r.State()
	if state.LeaderEpoch == 0 || state.Role == learnerRole {
		return checkNotStale(&state, config.GetLeaderEpoch(), config.GetConfVersion())
	}
	return r.DamageError()
}
