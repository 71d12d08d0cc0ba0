package leader

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// rejoinDelay is how long a follower must work before it returns to the in-sync set. A learner
	// joins only once, so it doesn't wait.
	rejoinDelay = 500 * time.Millisecond
	// refusalPause is how much longer it must work after metasrv has refused a change.
	refusalPause = time.Second
)

// checkMinInSync returns ErrTooFewInSync if the in-sync set is too small for writes. A joining
// follower doesn't count, because it can't be elected yet.
func (l *Leader) checkMinInSync() error {
	if !l.hasMinimum() {
		return metasrv.ErrTooFewInSync.With("region %s: its table requires %d in-sync replicas for a write, and it has %d",
			l.region, l.config.GetMinInSyncReplicas(), l.countInSync())
	}
	return nil
}

// countInSync returns the size of the in-sync set, with the leader.
func (l *Leader) countInSync() int {
	n := 1
	for _, f := range l.followers {
		if f.inSync() {
			n++
		}
	}
	return n
}

// hasMinimum reports whether the in-sync set is large enough for writes.
func (l *Leader) hasMinimum() bool { return l.countInSync() >= int(l.config.GetMinInSyncReplicas()) }

// Budget is what all leaders of a node may still begin in one tick. A burst would delay writes.
type Budget struct{ Joins, Probes int }

// Reconcile asks metasrv for another in-sync set if followers have stalled or caught up, or for a
// fork. Without mayShrink, stalled followers stay.
func (l *Leader) Reconcile(now Now, mayShrink bool, budget *Budget) {
	l.refresh(now.Lease)
	l.verifyIdleFollowers(now.Lease, budget)
	if l.pendingChange != nil {
		l.withdrawRemoval(now.Time)
		return
	}
	// While metasrv is away, a joining follower could only block writes, and a request to remove a
	// follower would be outdated when it arrives.
	away := now.Lease.Optional && !now.Lease.Valid
	set := []uint64{l.replica}
	changes, released := false, false
	for _, f := range l.followers {
		waited := f.joining
		f.joining = false
		switch {
		case away:
		case mayShrink && f.hasStalled():
			changes = true
		case f.inSync():
			set = append(set, f.ID())
		case !f.mayJoin() || budget.Joins <= 0 && !waited:
		case f.silentFor >= rejoinDelay:
			f.probe() // in an idle region, it may have died unnoticed
		default:
			// Writes wait for it from now on, so it has every acknowledged write when metasrv
			// commits the change. In a busy region, only that wait lets it catch up.
			f.joining = true
			budget.Joins--
			if f.caughtUp() && f.probesAnswered >= f.joinProbe {
				set = append(set, f.ID())
				changes = true
			}
		}
		released = released || waited && !f.joining
	}
	if released {
		l.notify(now)
	}
	var fork *metasrvpb.Fork
	if now.Lease.Granted && !away {
		fork = l.planFork(set)
	}
	if changes || fork != nil {
		l.requestedAt = now.Time
		l.leasedAtRequest = now.Lease.Granted
		l.ask(set, fork)
	}
}

// ask makes the request for the given in-sync set the pending change.
func (l *Leader) ask(set []uint64, fork *metasrvpb.Fork) {
	slices.Sort(set)
	l.pendingChange = &metasrvpb.InSyncChange{
		RegionId: uint64(l.region), ReplicaId: l.replica, LeaderEpoch: l.epoch,
		ConfVersion: l.config.GetConfVersion(), InSyncReplicaIds: set, Fork: fork,
	}
	l.out.Change = l.pendingChange
}

// mayJoin reports whether a follower has kept up with the log for long enough.
func (f *Follower) mayJoin() bool {
	stable := f.stableFor > rejoinDelay || f.stableFor > 0 && f.config.GetLearner()
	return stable && !f.excluded && f.stalledFor < rejoinDelay && (f.caughtUp() || f.matchKnown && f.keepsUp)
}

// withdrawRemoval replaces a long-pending request to remove followers that have recovered since.
// The new request changes nothing.
func (l *Leader) withdrawRemoval(now time.Time) {
	set := []uint64{l.replica}
	recovered := false
	for _, f := range l.followers {
		if f.joining {
			return
		}
		if f.inSync() {
			set = append(set, f.ID())
			recovered = recovered || !f.excluded && !f.hasStalled() && !slices.Contains(l.pendingChange.GetInSyncReplicaIds(), f.ID())
		}
	}
	if recovered && l.pendingChange.GetFork() == nil && now.Sub(l.requestedAt) >= rejoinDelay {
		l.ask(set, nil)
	}
}

// ReceiveResult takes metasrv's response to a change. It returns the configuration that the pending
// change has made, which the caller must store, or nil.
//
// metasrv may refuse the retry of a successful change, so only the numbers in result count. If they
// are inconclusive, the change stays pending until the next configuration.
func (l *Leader) ReceiveResult(result *metasrvpb.InSyncResult, now Now) *metasrvpb.RegionConfig {
	asked := l.pendingChange
	beingCreated := result.GetLeaderEpoch() == 0 && !l.leasedAtRequest
	switch {
	case asked == nil || result.GetLeaderEpoch() != l.epoch && !beingCreated || result.GetReplicaId() != l.replica:
		return nil
	case result.GetChange() != nil && !proto.Equal(result.GetChange(), asked):
		// An instruction has overtaken this result. Its numbers would read as a refusal of asked.
		return nil
	}
	if asked.GetFork() != nil && result.GetRefused() == "" { // accepted without a new epoch: metasrv is too old for forks
		l.markVerified()
	}
	isEligible := func(id uint64) bool { return slices.Contains(result.GetEligibleReplicaIds(), id) }
	ids := slices.DeleteFunc(slices.Sorted(slices.Values(result.GetInSyncReplicaIds())), isEligible)
	switch {
	case result.GetConfVersion() == asked.GetConfVersion(), beingCreated:
		l.pendingChange = nil
		for _, f := range l.followers {
			f.configure(f.config, true)
			f.stableFor = -refusalPause
		}
		l.notify(now)
		return nil
	case result.GetConfVersion() != asked.GetConfVersion()+1 || !slices.Equal(ids, asked.GetInSyncReplicaIds()):
		return nil
	}
	config := proto.CloneOf(l.config)
	for _, r := range config.GetReplicas() {
		r.Eligible = isEligible(r.GetReplicaId())
		r.InSync = slices.Contains(result.GetInSyncReplicaIds(), r.GetReplicaId())
		r.Learner = r.GetLearner() && !r.GetInSync()
	}
	if proto.Equal(config, l.config) {
		return nil // the request has changed nothing, so the new version has another change
	}
	config.ConfVersion = result.GetConfVersion()
	l.Configure(config, now)
	return config
}
