package datanode

import (
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	leaderRole   = metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER
	followerRole = metasrvpb.ReplicaRole_REPLICA_ROLE_FOLLOWER
	learnerRole  = metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER
)

// Instruct executes an instruction from metasrv. It is idempotent, and its effect is durable when
// it returns. It rejects an instruction with the wrong replica id or a stale (leader_epoch,
// conf_version).
func (s *Service) Instruct(ctx context.Context, instruction *metasrvpb.Instruction) error {
	if err := s.checkOpen(); err != nil {
		return err
	}
	switch i := instruction.GetInstruction().(type) {
	case *metasrvpb.Instruction_DropRegion:
		return s.handleDropInstruction(ctx, i.DropRegion)
	case *metasrvpb.Instruction_OpenRegion:
		return s.openRegion(i.OpenRegion)
	case *metasrvpb.Instruction_CloseRegion:
		return s.closeRegion(i.CloseRegion)
	case *metasrvpb.Instruction_PromoteRegion:
		return s.promote(ctx, i.PromoteRegion)
	case *metasrvpb.Instruction_DemoteRegion:
		return s.demote(ctx, i.DemoteRegion)
	case *metasrvpb.Instruction_FlushRegion:
		return s.flushRegion(ctx, i.FlushRegion)
	case *metasrvpb.Instruction_CatchUpRegion:
		return s.followLeader(ctx, i.CatchUpRegion)
	case *metasrvpb.Instruction_AddLearner:
		return s.addLearner(ctx, i.AddLearner)
	}
	return metasrv.InvalidArgument("instruction", "is none that this datanode knows")
}

// replicaByID returns the local replica with the given region and replica ids. A damaged
// replica is returned together with an error.
func (s *Service) replicaByID(region, replica uint64) (*store.Replica, error) {
	r, err := s.store.Replica(metasrv.RegionID(region))
	switch {
	case err != nil:
		return nil, err
	case uint64(r.ID()) != replica:
		return nil, fmt.Errorf("region %s: the replica here is %s, not %d: %w", r.Region(), r.ID(), replica, store.ErrNotFound)
	}
	return r, r.DamageError()
}

// checkNotStale returns ErrStaleEpoch if an instruction's leader epoch and conf version are older
// than those in state.
func checkNotStale(state *store.State, epoch, conf uint64) error {
	if state.IsNewerThan(epoch, conf) {
		return fmt.Errorf("%w: the instruction names leader_epoch %d, conf_version %d; the replica is at %d, %d",
			store.ErrStaleEpoch, epoch, conf, state.LeaderEpoch, state.ConfVersion)
	}
	return nil
}

// setConfig copies config, its leader epoch and its conf version into state.
func setConfig(state *store.State, config *metasrvpb.RegionConfig) {
	state.LeaderEpoch, state.ConfVersion, state.Config = config.GetLeaderEpoch(), config.GetConfVersion(), config
}

// promote makes the local replica the region leader. It persists the new epoch before acting as
// leader. The epoch starts at the end of the local log, and other replicas roll back any writes
// beyond that point.
func (s *Service) promote(ctx context.Context, i *metasrvpb.PromoteRegion) error {
	config := i.GetConfig()
	r, err := s.replicaByID(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if config.GetLeaderReplicaId() != i.GetReplicaId() {
		return metasrv.InvalidArgument("config.leader_replica_id", "is %d, not replica %d that is to lead", config.GetLeaderReplicaId(), i.GetReplicaId())
	}
	g := s.region(r)
	if err := g.checkNotResigned(config.GetLeaderEpoch()); err != nil {
		return err
	}
	if l := g.leadership(); l != nil && l.epoch == config.GetLeaderEpoch() {
		// Apply the configuration before persisting it. Heartbeats report the persisted
		// configuration, and metasrv assumes that a reported configuration is already in effect.
		l.applyConfig(config)
	}
	g.stopLeading(config.GetLeaderEpoch(), errLeadershipLost(g))
	if err := g.replayLock.Acquire(ctx, 1); err != nil {
		return err
	}
	defer g.replayLock.Release(1)
	err = r.UpdateState(ctx, func(state *store.State) error {
		if err := checkNotStale(state, config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
			return err
		}
		if state.Role != leaderRole || config.GetLeaderEpoch() > state.LeaderEpoch {
			state.Role, state.EpochStart = leaderRole, state.StoredSeq
		}
		state.Demoted = false
		setConfig(state, config)
		return nil
	})
	if err != nil {
		return err
	}
	g.startLeading()
	if l := g.leadership(); l != nil && l.epoch == config.GetLeaderEpoch() {
		l.markInSyncSetKnown()
	}
	s.logger.Info("region led", "region_id", r.Region(), "replica_id", r.ID(),
		"leader_epoch", config.GetLeaderEpoch(), "conf_version", config.GetConfVersion())
	return nil
}

// demote makes the local replica step down as region leader, so that it acknowledges no further
// writes.
func (s *Service) demote(ctx context.Context, i *metasrvpb.DemoteRegion) error {
	config := i.GetConfig()
	r, err := s.replicaByID(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	state := r.State()
	if err := checkNotStale(&state, config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
		return err
	}
	g := s.region(r)
	g.stopLeading(config.GetLeaderEpoch()+1, errLeadershipLost(g))
	err = r.UpdateState(ctx, func(state *store.State) error {
		if err := checkNotStale(state, config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
			return err
		}
		if config.GetLeaderReplicaId() != i.GetReplicaId() {
			setFollowerConfig(state, config, i.GetReplicaId())
			return nil
		}
		state.Demoted = state.Role == leaderRole
		setConfig(state, config)
		return nil
	})
	if err != nil {
		return err
	}
	s.logger.Info("region led no longer", "region_id", r.Region(), "replica_id", r.ID(),
		"leader_epoch", config.GetLeaderEpoch(), "conf_version", config.GetConfVersion(), "reason", i.GetReason())
	return nil
}

// setFollowerConfig copies config into state, and sets the role to follower or learner as config
// specifies.
func setFollowerConfig(state *store.State, config *metasrvpb.RegionConfig, replica uint64) {
	state.Role, state.Demoted = followerRole, false
	for _, c := range config.GetReplicas() {
		if c.GetReplicaId() == replica && c.GetLearner() {
			state.Role = learnerRole
		}
	}
	setConfig(state, config)
}

// followLeader makes the local replica a follower of the leader given in the instruction. That
// leader then sends the missing writes.
func (s *Service) followLeader(ctx context.Context, i *metasrvpb.CatchUpRegion) error {
	config := i.GetConfig()
	r, err := s.replicaByID(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	if config.GetLeaderReplicaId() == i.GetReplicaId() {
		return metasrv.InvalidArgument("config.leader_replica_id", "is replica %d that is to follow", i.GetReplicaId())
	}
	state := r.State()
	if err := checkNotStale(&state, config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
		return err
	}
	g := s.region(r)
	g.stopLeading(config.GetLeaderEpoch()+1, errLeadershipLost(g))
	return r.UpdateState(ctx, func(state *store.State) error {
		if err := checkNotStale(state, config.GetLeaderEpoch(), config.GetConfVersion()); err != nil {
			return err
		}
		setFollowerConfig(state, config, i.GetReplicaId())
		return nil
	})
}

// openRegion resumes serving and reporting an existing replica. It never creates one.
//
// A region leader also applies the instruction's configuration. A leader with a failing disk needs
// the current configuration to bring a successor in sync, and receives no other instruction.
func (s *Service) openRegion(i *metasrvpb.OpenRegion) error {
	config := i.GetConfig()
	r, err := s.replicaByID(config.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	s.reopenReplica(r)
	if l := s.region(r).leadership(); l != nil && l.epoch == config.GetLeaderEpoch() {
		l.applyConfig(config)
	}
	return s.store.LastDiskError()
}

// closeRegion hides a replica. It is neither reported nor served until it is opened again. Its data
// stays.
func (s *Service) closeRegion(i *metasrvpb.CloseRegion) error {
	r, err := s.replicaByID(i.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	state := r.State()
	if err := checkNotStale(&state, i.GetLeaderEpoch(), i.GetConfVersion()); err != nil {
		return err
	}
	g := s.region(r)
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.stopLeading(state.LeaderEpoch+1, replicaClosedError(r))
	return nil
}

func replicaClosedError(r *store.Replica) error {
	return invalidRouteError(r.Region(), nil, "the replica on this datanode is closed")
}

func (s *Service) reopenReplica(r *store.Replica) {
	g := s.region(r)
	g.mu.Lock()
	g.closed = false
	g.mu.Unlock()
	g.startLeading()
}

// flushRegion checkpoints SQLite's write-ahead log into the database file. Durability doesn't
// depend on it.
func (s *Service) flushRegion(ctx context.Context, i *metasrvpb.FlushRegion) error {
	r, err := s.replicaByID(i.GetRegionId(), i.GetReplicaId())
	if err != nil {
		return err
	}
	state := r.State()
	if err := checkNotStale(&state, i.GetLeaderEpoch(), i.GetConfVersion()); err != nil {
		return err
	}
	return r.Flush(ctx)
}

func (s *Service) handleDropInstruction(ctx context.Context, d *metasrvpb.DropRegion) error {
	r, err := s.replicaByID(d.GetRegionId(), d.GetReplicaId())
	if err != nil && !errors.Is(err, store.ErrDamaged) && !errors.Is(err, store.ErrFormat) {
		if errors.Is(err, store.ErrNotFound) && r == nil {
			return s.checkAlreadyDropped(d, err)
		}
		return err
	}
	state := r.State()
	if err := checkNotStale(&state, d.GetLeaderEpoch(), d.GetConfVersion()); err != nil {
		return err
	}
	_, err = s.dropReplica(ctx, r.Region(), r.ID(), d.GetLeaderEpoch(), d.GetReason())
	return err
}

// checkAlreadyDropped returns nil if this node has no replica of d's region. Otherwise it returns
// lookupErr.
func (s *Service) checkAlreadyDropped(d *metasrvpb.DropRegion, lookupErr error) error {
	if _, err := s.store.Replica(metasrv.RegionID(d.GetRegionId())); err != nil {
		return nil // already dropped
	}
	return lookupErr
}
