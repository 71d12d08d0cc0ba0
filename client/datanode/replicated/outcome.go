package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// outcomeState has the outcomes that a replica has recorded, and says which ones it may decide.
type outcomeState struct {
	history *outcomes.History
	// compareMu is held to change history or the state's outcomes, and to compare the two.
	compareMu sync.Mutex
	// The replica decides the entries up to ledThrough as the region leader, and those up to
	// freeThrough because its leader names no outcomes for them.
	ledThrough, freeThrough atomic.Uint64
	// replayThrough and acceptThrough are for the referee. They are set when the replica opens.
	replayThrough, acceptThrough uint64

	// unconfirmed and doubtful are as in the referee. All in-sync replicas have recorded the outcomes
	// up to confirmed.
	unconfirmed, doubtful, confirmed atomic.Uint64
	// mustSync is true while a follower has outcomes that must be durable before it responds.
	mustSync atomic.Bool
	// leaderBuild is from the last Append. It is nil before the first one.
	leaderBuild atomic.Pointer[string]
}

func raise(n *atomic.Uint64, to uint64) {
	for old := n.Load(); old < to && !n.CompareAndSwap(old, to); {
		old = n.Load()
	}
}

// newReferee returns a referee for the entries that follow entry after, up to last.
func (r *replica) newReferee(after, last uint64) *referee {
	return &referee{
		build: &r.s.build, nameOf: r.s.storage.journal.BuildName, recorded: r.history.Slice(after, last), stopsAtOnce: r.s.storage.engine == nil,
	}
}

// applicable returns the last entry that the replica can apply.
func (r *replica) applicable() uint64 {
	return min(r.committed.Load(), max(r.history.Last().Seq, r.ledThrough.Load(), r.freeThrough.Load()))
}

// alignOutcomes makes the history fit a state that was just loaded, and its log.
func (r *replica) alignOutcomes() {
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	if !r.log.Has(r.history.Last()) {
		r.history.Reset()
	}
	state := r.current.Load()
	r.history.Put(state.outcomes(0), state.applied)
	raise(&r.unconfirmed, state.refusals.last())
	raise(&r.committed, r.history.Last().Seq) // only committed entries have outcomes
}

// publishState records the outcomes of the entries that were just applied, and then lets requests
// see the state. r.mu is held.
func (r *replica) publishState(f *referee, blocked *blockage) {
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	previous, state := r.applied().Seq, r.progress.freeze()
	own := state.outcomes(previous)
	own.Refusals = f.messages
	switch {
	case blocked != nil && (blocked.unrecorded || blocked.spoiled): // the build that can go on may decide otherwise
	case previous < r.acceptThrough:
		r.history.Put(own, state.applied)
	case r.history.Extend(own, state.applied):
		r.mustSync.Store(true)
	}
	if f.leads {
		r.s.storage.journal.Write()
	}
	raise(&r.unconfirmed, f.unconfirmed)
	raise(&r.doubtful, f.doubtful)
	if blocked != nil {
		r.block(blocked)
	} else {
		r.checkState(own, r.history.Slice(previous, state.applied.Seq))
	}
	r.current.Store(state)
}

// checkState blocks the replica if its state has another outcome than the recorded one.
func (r *replica) checkState(state, recorded *datanodepb.Outcomes) {
	seq := outcomes.FirstDifference(state, recorded)
	if seq == 0 {
		return
	}
	b := &blockage{spoiled: true}
	b.Cause = fmt.Sprintf("write %d had another outcome here than on the region leader", seq)
	if leader := r.leaderBuild.Load(); leader != nil {
		b.NeededBuild = *leader
	}
	r.block(b)
}

// positionIn returns the last entry of o that the log has, up to matched.
func (r *replica) positionIn(o *datanodepb.Outcomes, matched uint64) (datanode.Position, bool) {
	return r.log.Position(min(o.GetLastSequence(), matched))
}

// adoptLeaderOutcomes records the outcomes in a request, for the entries up to matched. The caller
// has checked the leader's epoch.
func (r *replica) adoptLeaderOutcomes(request *datanodepb.AppendRequest, matched uint64) error {
	theirs, contacted := request.GetOutcomes(), r.noteLeaderBuild(request.GetBuild())
	r.ledThrough.Store(0)
	r.freeThrough.Store(0)
	switch {
	case theirs == nil: // from release 0.3.0
		r.freeThrough.Store(matched)
		return nil
	case request.GetOutcomesAreDoubtful():
		r.freeThrough.Store(min(theirs.GetLastSequence(), matched))
		return r.applyCommitted(matched)
	case theirs.GetAfterSequence() > r.recordedThrough() && contacted: // a leader names all that it knows once it has noticed a restart
		r.freeThrough.Store(min(theirs.GetAfterSequence(), matched))
		if err := r.applySome(); err != nil {
			return err
		}
	}
	last, ok := r.positionIn(theirs, matched)
	if !ok || theirs.GetAfterSequence() > r.recordedThrough() {
		return nil
	}
	if err := r.saveOverruledWrites(theirs, last.Seq); err != nil {
		return err
	}
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	isNew, buildsDiffer := last.Seq > r.history.Last().Seq, !r.s.build.agreesWith(request.GetBuild(), datanode.DataVersions{})
	if r.history.Put(theirs, last) || isNew && buildsDiffer {
		r.mustSync.Store(true)
	}
	raise(&r.committed, last.Seq)
	r.checkState(r.current.Load().outcomes(theirs.GetAfterSequence()), theirs)
	r.unblockIfDecided()
	return nil
}

// recordedThrough returns the last entry that needs no outcome from the leader.
func (r *replica) recordedThrough() uint64 { return max(r.history.Last().Seq, r.applied().Seq) }

// noteLeaderBuild reports whether this process has heard from a leader before.
func (r *replica) noteLeaderBuild(name string) bool {
	previous := r.leaderBuild.Load()
	if previous == nil || *previous != name {
		r.leaderBuild.Store(&name)
		r.s.storage.journal.AddBuild(name)
	}
	return previous != nil
}

// saveOverruledWrites makes a rollback folder if the leader has refused a write that was applied
// here. A client may have seen it succeed.
func (r *replica) saveOverruledWrites(theirs *datanodepb.Outcomes, last uint64) error {
	seq := outcomes.FirstApplied(theirs, r.history.Slice(theirs.GetAfterSequence(), last))
	if seq == 0 {
		return nil
	}
	if err := r.saveWritesFrom(seq); err != nil {
		return fmt.Errorf("save write %d, which the region leader has refused: %w", seq, err)
	}
	return nil
}

// syncOutcomes makes the outcomes durable for which the region leader waits.
func (r *replica) syncOutcomes() error {
	if !r.mustSync.Swap(false) {
		return nil
	}
	err := r.s.storage.journal.Sync()
	if err != nil {
		r.mustSync.Store(true)
	}
	return err
}

// compareWithFollower takes the outcomes that only the follower has recorded. It returns an error if
// the response shows that one of the two must be rebuilt.
func (r *replica) compareWithFollower(p datanode.Progress, resp *datanodepb.AppendResponse) error {
	theirs := resp.GetOutcomes()
	seq := outcomes.FirstApplied(r.current.Load().outcomes(0), theirs)
	switch {
	case resp.GetDiverged() && seq != 0: // its successor must not apply that entry again
		return errors.Join(errDiverged, r.replaceLogByCheckpoint())
	case resp.GetDiverged():
		return errDiverged
	case seq != 0 && p.InSync && r.blocked.Load() == nil:
		r.diverge(fmt.Errorf("it has refused write %d, which node %d has applied", seq, p.Peer.GetId()))
		return errDiverged
	}
	last, ok := r.positionIn(theirs, resp.GetAck().GetLogSequence())
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	if own := r.history.Last().Seq; ok && p.Required && theirs.GetAfterSequence() <= own && own < last.Seq {
		r.history.Extend(theirs, last)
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
	go func() { synced <- r.s.storage.journal.Sync() }()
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
