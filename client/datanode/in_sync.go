package datanode

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// stallTimeout is how long a follower may lag without progress before it leaves the in-sync
	// set.
	stallTimeout = 1500 * time.Millisecond
	// disconnectTimeout replaces it for a follower whose process has probably ended.
	disconnectTimeout = 300 * time.Millisecond
	// rejoinDelay is how long a follower must work before it returns to the in-sync set. A learner
	// joins only once, so it doesn't wait.
	rejoinDelay = 500 * time.Millisecond
)

// reconcileInSyncSet asks metasrv to change the in-sync set if followers have stalled or caught up.
// elapsed is the time since the previous call. joins counts down the followers that may join.
func (l *leadership) reconcileInSyncSet(elapsed time.Duration, joins *int) {
	cfg := &l.region.m.cfg
	// A leader with a failing disk keeps its followers in the set, so that they can take over.
	mayShrink := l.advanceTimers(elapsed) && l.region.m.conditionOf(cfg.Store.ProbeDisk()) != diskFails
	if change := l.planInSyncChange(mayShrink, joins); change != nil {
		cfg.Logger.Info("region asks for another in-sync set", "region_id", l.region.id, "replica_id", l.replica,
			"leader_epoch", l.epoch, "conf_version", change.GetConfVersion(), "in_sync", change.GetInSyncReplicaIds(), "fork", change.GetFork() != nil)
		cfg.Heartbeats.ChangeInSync(change)
	}
}

// advanceTimers reports whether a follower has stalled while no change is pending.
func (l *leadership) advanceTimers(elapsed time.Duration) (stalled bool) {
	advice := l.region.m.advice()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.followers {
		f.silentFor += elapsed
		if f.stableFor += elapsed; !f.idle() {
			f.stalledFor += elapsed
		}
		if !f.idle() && f.stalledFor > elapsed {
			l.region.m.pings.Watch(f.config.GetPeer())
		}
		f.excluded = isExcluded(f.config, advice) && f.isDispensable(advice)
		stalled = stalled || f.hasStalled()
	}
	return stalled && l.pendingChange == nil
}

func isExcluded(r *metasrvpb.ReplicaConfig, advice *metasrvpb.HealthAdvice) bool {
	return slices.Contains(advice.GetExcludedNodeIds(), r.GetPeer().GetId()) || slices.Contains(advice.GetExcludedReplicaIds(), r.GetReplicaId())
}

// isDispensable reports whether all other followers are in sync and not excluded, and are enough
// for writes. It is false for a learner, which must join to finish its procedure. l.mu is held.
func (f *Follower) isDispensable(advice *metasrvpb.HealthAdvice) bool {
	remaining := uint32(1)
	for _, other := range f.l.followers {
		switch c := other.config; {
		case other == f || c.GetLearner():
		case !c.GetInSync() || isExcluded(c, advice):
			return false
		default:
			remaining++
		}
	}
	return !f.config.GetLearner() && remaining >= f.l.config.GetMinInSyncReplicas()
}

// checkMinInSync returns ErrTooFewInSync if the in-sync set is too small for writes. A joining
// follower doesn't count, because it can't be elected yet. l.mu is held.
func (l *leadership) checkMinInSync() error {
	needed, inSync := l.config.GetMinInSyncReplicas(), uint32(1)
	for _, r := range l.config.GetReplicas() {
		if r.GetInSync() && r.GetReplicaId() != uint64(l.replica) {
			inSync++
		}
	}
	if inSync < needed {
		return metasrv.ErrTooFewInSync.With("region %s: its table requires %d in-sync replicas for a write, and it has %d", l.region.id, needed, inSync)
	}
	return nil
}

// withdrawRemoval replaces a long-pending request to remove followers that have recovered since. It
// returns the new request, which changes nothing, or nil. l.mu is held.
func (l *leadership) withdrawRemoval() *metasrvpb.InSyncChange {
	set, recovered := []uint64{uint64(l.replica)}, false
	for _, f := range l.followers {
		if f.joining {
			return nil
		}
		if f.config.GetInSync() {
			set = append(set, f.id)
			recovered = recovered || !f.excluded && !f.hasStalled() && !slices.Contains(l.pendingChange.GetInSyncReplicaIds(), f.id)
		}
	}
	if !recovered || l.pendingChange.GetFork() != nil || time.Since(l.requestedAt) < rejoinDelay {
		return nil
	}
	slices.Sort(set)
	l.pendingChange = proto.CloneOf(l.pendingChange)
	l.pendingChange.InSyncReplicaIds = set
	return l.pendingChange
}

// hasStalled reports whether an in-sync follower has lagged for too long. l.mu is held.
func (f *Follower) hasStalled() bool {
	return f.config.GetInSync() && (f.stalledFor > stallTimeout+f.l.gracePeriod || (f.excluded || f.nodeSilent && f.err != nil || f.isGone()) && !f.idle())
}

// isGone reports whether f is disconnected, while other followers have the whole log. Without them,
// the leader itself may be cut off. l.mu is held.
func (f *Follower) isGone() bool {
	if !f.disconnected || f.stalledFor <= disconnectTimeout || !f.isDispensable(nil) {
		return false
	}
	for _, other := range f.l.followers {
		if other.config.GetInSync() && other.idle() && other.err == nil {
			return true
		}
	}
	return false
}

// mayJoin reports whether a follower has kept up with the log for long enough. l.mu is held.
func (f *Follower) mayJoin() bool {
	stable := f.stableFor > rejoinDelay || f.stableFor > 0 && f.config.GetLearner()
	return stable && !f.excluded && f.stalledFor < rejoinDelay && (f.caughtUp() || f.matchKnown && f.keepsUp)
}

// probeBeforeJoins keeps the followers that are not required out of the in-sync set, until they
// have responded to a CatchUp that begins after the call. l.mu is held.
func (l *leadership) probeBeforeJoins() {
	for _, f := range l.followers {
		if !f.required() {
			f.joinProbe = f.probe()
		}
	}
}

// planInSyncChange returns the change to ask for, or nil. Writes wait for joining followers from
// now on, so these have every acknowledged write when metasrv commits the change.
func (l *leadership) planInSyncChange(mayShrink bool, joins *int) *metasrvpb.InSyncChange {
	l.mu.Lock()
	defer l.mu.Unlock()
	lease := l.refresh()
	if l.ctx.Err() != nil {
		return nil
	}
	if l.pendingChange != nil {
		return l.withdrawRemoval()
	}
	// While metasrv is away, a joining follower could only block writes, and a request to remove a
	// follower would be outdated when it arrives.
	away := lease.Optional && !lease.Valid
	set, changes, released := []uint64{uint64(l.replica)}, false, false
	for _, f := range l.followers {
		waited := f.joining
		switch f.joining = false; {
		case away:
		case mayShrink && f.hasStalled():
			changes = true
		case f.config.GetInSync():
			set = append(set, f.id)
		case !f.mayJoin() || *joins <= 0 && !waited:
		case f.silentFor >= rejoinDelay:
			f.probe() // in an idle region, it may have died unnoticed
		default:
			// In a busy region, it catches up only once writes wait for it.
			f.joining = true
			*joins--
			if f.caughtUp() && f.probesAnswered >= f.joinProbe {
				set, changes = append(set, f.id), true
			}
		}
		released = released || waited && !f.joining
	}
	if released {
		l.notify()
	}
	var fork *metasrvpb.Fork
	if lease.Granted && !away {
		fork = l.planFork(set)
	}
	if changes || fork != nil {
		slices.Sort(set)
		l.requestedAt = time.Now()
		l.leasedAtRequest, l.pendingChange = lease.Granted, &metasrvpb.InSyncChange{
			RegionId: uint64(l.region.id), ReplicaId: uint64(l.replica), LeaderEpoch: l.epoch,
			ConfVersion: l.config.GetConfVersion(), InSyncReplicaIds: set, Fork: fork,
		}
	}
	return l.pendingChange
}

// configAfter returns the configuration that the pending change has made, or nil.
//
// metasrv may refuse the retry of a successful change, so only the numbers in result count. If they
// are inconclusive, the change stays pending until the next instruction.
func (l *leadership) configAfter(result *metasrvpb.InSyncResult) *metasrvpb.RegionConfig {
	l.mu.Lock()
	defer l.mu.Unlock()
	asked, ids := l.pendingChange, slices.Sorted(slices.Values(result.GetInSyncReplicaIds()))
	beingCreated := result.GetLeaderEpoch() == 0 && !l.leasedAtRequest
	switch {
	case asked == nil || result.GetLeaderEpoch() != l.epoch && !beingCreated || result.GetReplicaId() != uint64(l.replica):
		return nil
	case result.GetChange() != nil && !proto.Equal(result.GetChange(), asked):
		// An instruction has overtaken this result. Its numbers would read as a refusal of asked.
		return nil
	}
	if asked.GetFork() != nil && result.GetRefused() == "" { // accepted without a new epoch: metasrv is too old for forks
		l.markVerified()
	}
	switch {
	case result.GetConfVersion() == asked.GetConfVersion(), beingCreated:
		l.pendingChange = nil
		for _, f := range l.followers {
			f.configure(f.config, true)
			f.stableFor = -maxBackoff // wait before the next attempt
		}
		l.notify()
		return nil
	case result.GetConfVersion() != asked.GetConfVersion()+1 || !slices.Equal(ids, asked.GetInSyncReplicaIds()):
		return nil
	}
	config := proto.CloneOf(l.config)
	for _, r := range config.GetReplicas() {
		r.InSync = slices.Contains(ids, r.GetReplicaId())
		r.Learner = r.GetLearner() && !r.GetInSync()
	}
	if proto.Equal(config, l.config) {
		return nil // the request has changed nothing, so the new version has another change
	}
	config.ConfVersion = result.GetConfVersion()
	return config
}

// HandleInSyncResult implements client.HeartbeatConfig.OnInSyncResult.
func (m *Manager) HandleInSyncResult(result *metasrvpb.InSyncResult) {
	id := metasrv.RegionID(result.GetRegionId())
	l := m.region(id).leading.Load()
	if l == nil {
		return
	}
	if result.GetRefused() != "" {
		m.cfg.Logger.Warn("another in-sync set was refused", "region_id", id, "replica_id", l.replica, "reason", result.GetRefused())
	}
	config := l.configAfter(result)
	if config == nil {
		return
	}
	l.applyConfig(config)
	m.spawn(func() {
		err := m.withStorage(m.ctx, id, func(_ *region, state ReplicaState) error {
			if !state.Leads() || state.Epoch != l.epoch || state.ConfVersion >= config.GetConfVersion() {
				return nil
			}
			return m.storeAssignment(m.ctx, state, assignmentIn(config, l.replica))
		})
		if err != nil && m.ctx.Err() == nil {
			m.cfg.Logger.Warn("configuration of a region was not stored, metasrv will name it again", "region_id", id, "replica_id", l.replica, "error", err)
		}
		m.cfg.Heartbeats.Beat()
	})
}
