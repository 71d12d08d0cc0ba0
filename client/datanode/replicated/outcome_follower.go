package replicated

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// adoptLeaderOutcomes records the outcomes in a request, for the entries up to matched. The caller
// has checked the leader's epoch.
func (r *replica) adoptLeaderOutcomes(request *datanodepb.AppendRequest, matched uint64) error {
	theirs := cmp.Or(request.GetOutcomesWithGaps(), request.GetOutcomes())
	contacted := r.noteLeaderBuild(request.GetBuild())
	r.ledThrough.Store(0)
	r.decideThrough.Store(0)
	known := r.history.Last().Seq
	switch {
	case theirs == nil: // from release 0.3.0
		r.decideThrough.Store(matched)
		return nil
	case request.GetRecheckOutcomes():
		r.decideThrough.Store(min(theirs.GetLastSequence(), matched))
		return r.applyCommitted(r.ctx, matched)
	case theirs.GetAfterSequence() > known && !contacted: // the leader hasn't noticed the restart, and sends all next time
		return nil
	case theirs.GetAfterSequence() > known:
		theirs = outcomes.WithGap(known, theirs)
	}
	last, ok := r.positionIn(theirs, matched)
	if !ok {
		return nil
	}
	if err := r.saveOverruledWrites(theirs, last.Seq); err != nil {
		return err
	}
	r.compareMu.Lock()
	defer r.compareMu.Unlock()
	r.checkHistory(theirs)
	if r.history.Adopt(theirs, last) || last.Seq > known && r.mustSyncOutcomes(request.GetBuild(), theirs, known) {
		r.changesToSync.Add(1)
	}
	raise(&r.committed, last.Seq)
	r.checkState(r.current.Load().outcomes(theirs.GetAfterSequence()), theirs)
	r.unblockIfDecided()
	return nil
}

// checkHistory blocks the replica if the applied part of its history differs from the leader's
// outcomes, or if any part may differ. After a crash, the history knows more than the state.
func (r *replica) checkHistory(theirs *datanodepb.Outcomes) {
	after := theirs.GetAfterSequence()
	if r.history.Last().Seq <= after { // usually, all of the leader's outcomes are new
		return
	}
	r.checkState(r.history.Slice(after, r.applied().Seq), theirs)
	if seq := outcomes.FirstInDoubt(r.history.Slice(after, math.MaxUint64), theirs); seq != 0 && !r.s.build.versions.IsDeclared() {
		r.markInconsistent(*r.leaderBuild.Load(), fmt.Sprintf("two builds may have decided write %d, and a crash has lost one of the outcomes", seq))
	}
}

// mustSyncOutcomes reports whether a crash must not lose the outcomes of a leader that follow
// entry after, even if none is a refusal. Without a record, the next leader could refuse them.
func (r *replica) mustSyncOutcomes(leaderBuild string, o *datanodepb.Outcomes, after uint64) bool {
	buildsDiffer := !r.s.build.agreesWith(leaderBuild, datanode.DataVersions{})
	mayNeedConfirmation := after < max(r.replayThrough, r.lastToConfirm.Load())
	return buildsDiffer || mayNeedConfirmation || len(o.GetDecisions()) > 0
}

// noteEntriesToConfirm must be called before entries are appended after the given entry.
func (r *replica) noteEntriesToConfirm(after uint64, entries []*datanodepb.Entry) {
	if slices.ContainsFunc(entries, (*datanodepb.Entry).GetOutcomeIsConfirmed) {
		raise(&r.lastToConfirm, after+uint64(len(entries)))
	}
}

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
