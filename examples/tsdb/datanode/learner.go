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

// addLearner creates an empty replica, which the region leader then fills. If the replica exists
// but can't be read, it is created again. That is safe, because no acknowledged write depends on a
// learner. A removed replica that can't be read is deleted first.
func (s *Service) addLearner(ctx context.Context, i *metasrvpb.AddLearner) error {
	config := i.GetConfig()
	region := metasrv.RegionID(config.GetRegionId())
	r, err := s.store.Replica(region)
	switch {
	case err == nil && uint64(r.ID()) != i.GetReplicaId():
		if err := cmp.Or(s.store.Disk(), checkLeftover(r, i)); err != nil {
			return err
		}
		if _, err := s.drop(ctx, region, r.ID(), config.GetLeaderEpoch(), "it can't be read, and was removed from the region"); err != nil {
			return err
		}
	case err == nil && r.Damage() == nil:
		s.reopen(r)
		return s.store.Disk() // the replica is not reported while the disk is full
	case err == nil:
		if err := checkUnreadable(r, config); err != nil {
			return err
		}
		if _, err := s.drop(ctx, region, r.ID(), config.GetLeaderEpoch(), "a learner that can't be read is made anew"); err != nil {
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
	return r.Change(ctx, func(state *store.State) error {
		if state.LeaderEpoch == config.GetLeaderEpoch() && state.ConfVersion == config.GetConfVersion() {
			state.Config = config
		}
		return nil
	})
}

// checkLeftover returns an error if another replica of the region must stay although a learner is
// to be created. It returns nil if the other replica was removed from the region, and can't be
// read. metasrv can't have such a replica dropped, because it is not reported.
//
// Replica ids only rise. So an older replica that the configuration doesn't name is never used
// again.
func checkLeftover(r *store.Replica, i *metasrvpb.AddLearner) error {
	isNamed := slices.ContainsFunc(i.GetConfig().GetReplicas(), func(c *metasrvpb.ReplicaConfig) bool { return c.GetReplicaId() == uint64(r.ID()) })
	if r.Damage() != nil && uint64(r.ID()) < i.GetReplicaId() && !isNamed {
		state := r.State()
		return checkNotStale(&state, i.GetConfig().GetLeaderEpoch(), i.GetConfig().GetConfVersion())
	}
	return fmt.Errorf("region %s: replica %s is here: %w", r.Region(), r.ID(), store.ErrExists)
}

// checkUnreadable returns an error if a damaged replica must not be created again as a learner. If
// the replica was more than a learner before the damage, the instruction is late.
//
// If the file could never be read, the state is unknown. Such a replica was not reported, so
// metasrv can't have made it more than a learner since. Then checkUnreadable returns nil.
func checkUnreadable(r *store.Replica, config *metasrvpb.RegionConfig) error {
	state := r.State()
	if state.LeaderEpoch == 0 || state.Role == learnerRole {
		return checkNotStale(&state, config.GetLeaderEpoch(), config.GetConfVersion())
	}
	return r.Damage()
}
