package datanode

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// followerStallTimeout is how long a follower may lag without progress before it is removed
	// from the in-sync set. The limit is extended after a write that was slow on the leader.
	followerStallTimeout = 1500 * time.Millisecond
	// inSyncRejoinDelay is how long replication to a follower must be error-free before it may join
	// the in-sync set.
	inSyncRejoinDelay = 500 * time.Millisecond
)

// reconcileInSyncSet asks metasrv to change the in-sync set if followers have stalled or caught up.
// At most one change is pending at a time. elapsed is the time since the previous call.
func (l *leadership) reconcileInSyncSet(elapsed time.Duration) {
	l.hasLease() // called to set inSyncKnown, which reads need during a later metasrv outage
	s := l.region.service
	// If the leader's own disk is failing, keep stalled followers in the in-sync set, so that they
	// remain eligible to take over.
	mayShrink := l.advanceFollowerTimers(elapsed) && s.store.ProbeDisk() == nil
	change := l.planInSyncChange(mayShrink)
	if change == nil {
		return
	}
	s.logger.Info("region asks for another in-sync set", "region_id", l.region.replica.Region(), "replica_id", l.region.replica.ID(),
		"leader_epoch", l.epoch, "conf_version", change.GetConfVersion(), "in_sync", change.GetInSyncReplicaIds())
	s.registration.ChangeInSync(change)
}

// advanceFollowerTimers adds the elapsed time to each follower's timers. It returns true if an
// in-sync follower has stalled while no in-sync change is pending.
func (l *leadership) advanceFollowerTimers(elapsed time.Duration) (stalled bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.followers {
		f.errorFreeFor += elapsed
		if f.matchKnown && f.matchSeq >= l.last {
			f.stalledFor = 0
		} else {
			f.stalledFor += elapsed
		}
		stalled = stalled || l.hasStalled(f)
	}
	return stalled && l.pendingChange == nil
}

// hasStalled reports whether f is in the in-sync set but has lagged without progress for too long.
// The caller must hold l.mu.
func (l *leadership) hasStalled(f *follower) bool {
	return f.inSync && f.stalledFor > followerStallTimeout+followerGracePeriod(l.recentStoreTime)
}

// joinDelay returns how long replication to f must be error-free before f may join the in-sync set.
// The delay keeps a failing follower from joining and leaving in turn. A learner joins only once,
// so it needs no delay. The caller must hold l.mu.
func (f *follower) joinDelay() time.Duration {
	if f.isLearner() {
		return 0
	}
	return inSyncRejoinDelay
}

// planInSyncChange returns the in-sync set change to request from metasrv, or nil. It marks the
// followers to add as joining, so that new writes wait for them. This ensures that they have every
// acknowledged write when metasrv commits the change.
func (l *leadership) planInSyncChange(mayShrink bool) *metasrvpb.InSyncChange {
	l.mu.Lock()
	defer l.mu.Unlock()
	set := []uint64{uint64(l.region.replica.ID())}
	shrinks := false
	var grows []*follower
	for _, f := range l.followers {
		switch {
		case mayShrink && l.hasStalled(f):
			shrinks = true
		case f.inSync:
			set = append(set, f.id)
		case f.isCaughtUp() && f.stalledFor < inSyncRejoinDelay && f.errorFreeFor > f.joinDelay():
			grows = append(grows, f)
		}
	}
	if l.stepDownErr != nil || l.pendingChange != nil || !shrinks && len(grows) == 0 {
		return nil
	}
	for _, f := range grows {
		f.joining = true
		set = append(set, f.id)
	}
	slices.Sort(set)
	l.pendingChange = &metasrvpb.InSyncChange{
		RegionId: uint64(l.region.replica.Region()), ReplicaId: uint64(l.region.replica.ID()), LeaderEpoch: l.epoch,
		ConfVersion: l.config.GetConfVersion(), InSyncReplicaIds: set,
	}
	return l.pendingChange
}

// applyInSyncResult handles metasrv's response to the pending in-sync change. It returns the new
// configuration, or nil if the change was not made.
//
// A refusal doesn't prove failure, because metasrv may refuse the retry of a successful change. So
// the outcome is derived from the conf version and in-sync set in result. If they are inconclusive,
// the change stays pending until metasrv's next instruction.
func (l *leadership) applyInSyncResult(result *metasrvpb.InSyncResult) *metasrvpb.RegionConfig {
	l.mu.Lock()
	defer l.mu.Unlock()
	asked := l.pendingChange
	if asked == nil || l.stepDownErr != nil || result.GetLeaderEpoch() != l.epoch {
		return nil
	}
	ids := slices.Sorted(slices.Values(result.GetInSyncReplicaIds()))
	switch {
	case result.GetConfVersion() == asked.GetConfVersion():
		l.pendingChange = nil
		for _, f := range l.followers {
			f.joining = f.joining && slices.Contains(ids, f.id)
			f.errorFreeFor = -maxBackoff // wait before the next attempt
		}
		l.advanceCommitted()
		l.notifyChanged()
		return nil
	case result.GetConfVersion() != asked.GetConfVersion()+1 || !slices.Equal(ids, asked.GetInSyncReplicaIds()):
		return nil
	}
	config := proto.CloneOf(l.config)
	config.ConfVersion = result.GetConfVersion()
	for _, r := range config.GetReplicas() {
		r.InSync = slices.Contains(ids, r.GetReplicaId())
		r.Learner = r.GetLearner() && !r.GetInSync()
	}
	return config
}

// handleInSyncResult handles metasrv's response to an in-sync change, and persists the new
// configuration in the background.
func (s *Service) handleInSyncResult(result *metasrvpb.InSyncResult) {
	r, err := s.store.Replica(metasrv.RegionID(result.GetRegionId()))
	if err != nil || uint64(r.ID()) != result.GetReplicaId() {
		return
	}
	g := s.region(r)
	l := g.leadership()
	if l == nil {
		return
	}
	if result.GetRefused() != "" {
		s.logger.Warn("another in-sync set was refused", "region_id", r.Region(), "replica_id", r.ID(), "reason", result.GetRefused())
	}
	config := l.applyInSyncResult(result)
	if config == nil {
		return
	}
	l.applyConfig(config)
	s.spawn(func() {
		if err := s.persistConfig(s.ctx, r, config); err != nil && s.ctx.Err() == nil {
			s.logger.Warn("configuration of a region was not stored, metasrv will name it again",
				"region_id", r.Region(), "replica_id", r.ID(), "error", err)
		}
		s.registration.Beat()
	})
}

// persistConfig writes config to disk. It does nothing unless r leads in config's epoch and config
// is newer than the stored configuration.
func (s *Service) persistConfig(ctx context.Context, r *store.Replica, config *metasrvpb.RegionConfig) error {
	return r.UpdateState(ctx, func(state *store.State) error {
		if state.Leads() && state.LeaderEpoch == config.GetLeaderEpoch() && config.GetConfVersion() > state.ConfVersion {
			state.ConfVersion, state.Config = config.GetConfVersion(), config
		}
		return nil
	})
}
