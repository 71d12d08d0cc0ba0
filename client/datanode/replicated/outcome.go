package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// errIntentNotSynced is no damage: the replica applies the entries once the disk works again.
var errIntentNotSynced = errors.New("the replica can't record that it decides the writes of another build")

// outcomeState has the outcomes that a replica has recorded, and says which ones it may decide.
type outcomeState struct {
	history *outcomes.History
	// compareMu is held to change history or the state's outcomes, and to compare the two.
	compareMu sync.Mutex
	// The replica decides the entries up to ledThrough as the region leader, and those up to
	// decideThrough because its leader names no outcomes for them.
	ledThrough, decideThrough atomic.Uint64
	// replayThrough and acceptThrough are for the outcomeChecker. They are set when the replica
	// opens.
	replayThrough, acceptThrough uint64

	// unconfirmed and systemRefusal are as in the outcomeChecker. All in-sync replicas have
	// recorded the outcomes up to confirmed.
	unconfirmed, systemRefusal, confirmed atomic.Uint64
	// lastToConfirm is at or after the last entry with OutcomeIsConfirmed that this process has
	// appended.
	lastToConfirm atomic.Uint64
	// changesToSync counts the changes of history that must be durable before a response, and
	// syncedChanges those of them that are.
	changesToSync, syncedChanges atomic.Uint64
	// leaderBuild is from the last Append. It is nil before the first one.
	leaderBuild atomic.Pointer[string]
}

func raise(n *atomic.Uint64, to uint64) {
	for old := n.Load(); old < to && !n.CompareAndSwap(old, to); {
		old = n.Load()
	}
}

// newChecker returns an outcomeChecker for the entries that follow entry after, up to last.
func (r *replica) newChecker(after, last uint64) *outcomeChecker {
	return &outcomeChecker{
		build: &r.s.build, nameOf: r.s.storage.journal.BuildName, recorded: r.history.Slice(after, last), stopsAtOnce: r.s.storage.engine == nil,
	}
}

// applicable returns the last entry that the replica can apply.
func (r *replica) applicable() uint64 {
	return min(r.committed.Load(), max(r.history.Last().Seq, r.ledThrough.Load(), r.decideThrough.Load()))
}

// alignOutcomes makes the history fit a state that was just loaded, and its log.
func (r *replica) alignOutcomes(state *frozenProgress) {
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	if !r.log.Has(r.history.Last()) {
		r.history.Reset()
	}
	r.history.Put(state.outcomes(0), state.applied)
	raise(&r.unconfirmed, state.refusals.last())
	raise(&r.committed, r.history.Last().Seq) // only committed entries have outcomes
}

// recordIntent syncs a write-ahead record before a leader decides entries of another build, up to
// last. If a crash keeps their effects in the engine but loses their outcomes, that record lets the
// gap name this build.
func (r *replica) recordIntent(entries []*datanodepb.Entry, last uint64) error {
	build := &r.s.build
	if r.s.storage.engine == nil || build.versions.IsDeclared() {
		return nil
	}
	after := last - uint64(len(entries))
	recorded := min(max(r.history.Last().Seq, after), last) - after
	if !slices.ContainsFunc(entries[recorded:], build.isLoggedByAnother) {
		return nil
	}
	r.history.SetIntent(build.name, last)
	r.changesToSync.Add(1)
	if err := r.syncOutcomes(); err != nil {
		return fmt.Errorf("%w: %w", errIntentNotSynced, err)
	}
	return nil
}

// clearIntent ends the intent of an earlier process, before this one decides otherwise.
func (r *replica) clearIntent() {
	if r.history.ClearIntent() {
		r.changesToSync.Add(1)
		_ = r.syncOutcomes() // it is repeated, and a full disk must not end the start
	}
}

// publishState records the outcomes of the entries that were just applied, and then lets requests
// see the state. r.mu is held.
func (r *replica) publishState(f *outcomeChecker, blocked *blockage) {
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	previous := r.applied().Seq
	state := r.progress.freeze()
	own := state.outcomes(previous)
	own.Refusals = f.messages
	own.Decisions = f.decisions
	raise(&r.systemRefusal, f.systemRefusal) // before a request to a follower can find the refusal
	switch {
	case blocked != nil && (blocked.unrecorded || blocked.NeedsSnapshot): // the build that can go on may decide otherwise
	case previous < r.acceptThrough:
		r.history.Put(own, state.applied)
		r.changesToSync.Add(1)
	case r.history.Last().Seq < state.applied.Seq:
		if r.history.Extend(own, state.applied) || f.unconfirmed != 0 {
			r.changesToSync.Add(1)
		}
	}
	if f.leads {
		if r.s.pacer.IsPacing() {
			runtime.Gosched() // the groups of a round can share the write
		}
		r.s.storage.journal.Write()
	}
	raise(&r.unconfirmed, f.unconfirmed)
	if blocked != nil {
		r.block(blocked)
	} else {
		r.checkState(own, r.history.Slice(previous, state.applied.Seq))
	}
	r.current.Store(state)
}

// checkState blocks the replica if its state has another outcome than the recorded one.
func (r *replica) checkState(state, recorded *datanodepb.Outcomes) {
	leader := *cmp.Or(r.leaderBuild.Load(), new(""))
	if seq := outcomes.FirstDifference(state, recorded); seq != 0 {
		r.markInconsistent(leader, fmt.Sprintf("write %d had another outcome here than on the region leader", seq))
	}
}

// positionIn returns the last entry of o that the log has, up to matched.
func (r *replica) positionIn(o *datanodepb.Outcomes, matched uint64) (datanode.Position, bool) {
	return r.log.Position(min(o.GetLastSequence(), matched))
}

// syncOutcomes makes the outcomes durable that a client may be about to learn.
func (r *replica) syncOutcomes() error {
	needed := r.changesToSync.Load()
	if needed <= r.syncedChanges.Load() {
		return nil
	}
	if err := r.s.storage.journal.Sync(); err != nil {
		return err
	}
	raise(&r.syncedChanges, needed)
	return nil
}

// compareWithFollower takes the outcomes that only the follower has recorded. It returns an error
// if the response shows that one of the two must be rebuilt.
func (r *replica) compareWithFollower(p datanode.Progress, resp *datanodepb.AppendResponse) error {
	theirs := resp.GetOutcomes()
	seq := outcomes.FirstApplied(r.current.Load().outcomes(0), theirs)
	switch {
	case resp.GetDiverged() && seq != 0: // its successor must not apply that entry again
		return errors.Join(errDiverged, r.replaceLogByCheckpoint())
	case resp.GetDiverged():
		return errDiverged
	}
	last, ok := r.positionIn(theirs, resp.GetAck().GetLogSequence())
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	if seq != 0 && p.InSync && r.blocked.Load() == nil {
		cause := fmt.Sprintf("it has refused write %d, which node %d has applied", seq, p.Peer.GetId())
		if resp.GetBuild() == r.s.build.name {
			r.diverge(errors.New(cause))
			return errDiverged
		}
		r.markInconsistent(resp.GetBuild(), cause) // a follower of release 0.4.0 decides by itself
		r.history.Put(theirs, last)
	}
	if own := r.history.Last().Seq; ok && p.Required && theirs.GetAfterSequence() <= own && own < last.Seq {
		r.history.Extend(theirs, last)
		r.changesToSync.Add(1)
		r.checkState(r.current.Load().outcomes(own), theirs)
		r.unblockIfDecided()
	}
	return nil
}

// confirmOutcomes returns when no failover and no restart can change the outcome of an applied
// write. Most successes need nothing for that: a build that refuses one is blocked.
func (r *replica) confirmOutcomes(ctx context.Context) error {
	applied := r.applied().Seq
	needed := min(r.unconfirmed.Load(), applied)
	if r.followers.haveOtherBuild.Load() {
		needed = applied
	}
	if needed <= r.confirmed.Load() {
		return context.Cause(r.ctx)
	}
	synced := make(chan error, 1)
	go func() { synced <- r.syncOutcomes() }()
	err := r.s.node.AwaitFollowers(ctx, r.info.Region)
	if errors.Is(err, datanode.ErrFollowerFailed) { // only a write takes a follower out of the in-sync set
		err = r.appendEmptyEntry(ctx)
	}
	if err = cmp.Or(context.Cause(r.ctx), err, <-synced); err != nil {
		return err
	}
	raise(&r.confirmed, applied)
	return nil
}
