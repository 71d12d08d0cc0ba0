package replicated

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// outcomeChecker makes a state machine give each write its recorded outcome, and says when the
// machine may decide an outcome itself. It serves one series of entries.
type outcomeChecker struct {
	// build is nil if the entries are only counted. Any version and any outcome is then right.
	build *build
	// nameOf returns the name of the build with an id, or "".
	nameOf   func(id uint32) string
	recorded *datanodepb.Outcomes
	// leads is true for a region leader, which may decide the entries of other builds.
	leads bool
	// waits is true for a copy that needs a recorded outcome for each write.
	waits bool
	// stopsAtOnce is true for a StateMachine, which loses nothing by getting one write at a time.
	stopsAtOnce bool
	// The entries up to replayThrough were logged before this process began. Up to acceptThrough,
	// an operator has accepted the loss of the writes that the program refuses.
	replayThrough, acceptThrough uint64

	// messages has the refusals of the series.
	messages []*datanodepb.Refusal
	// decisions has the writes of other builds that this build has decided.
	decisions []*datanodepb.Decision
	// unconfirmed is the last entry whose outcome all in-sync replicas must record before a client
	// learns it. systemRefusal is the last refusal that may be a local fault.
	unconfirmed, systemRefusal uint64
}

// checkVersion returns a blockage unless the program can apply entry seq under a data version.
func (f *outcomeChecker) checkVersion(seq uint64, version uint32) error {
	if f.build == nil || f.build.versions.Supports(version) {
		return nil
	}
	err := f.build.checkVersion(version, fmt.Sprint("entry ", seq))
	asBlockage(err).seq = seq
	return err
}

// needsOwnBatch reports whether the program may well refuse a write that it must not refuse. An
// engine could then not take back the later writes of the batch.
func (f *outcomeChecker) needsOwnBatch(seq uint64, e *datanodepb.Entry) bool {
	if f.build == nil {
		return false
	}
	if outcomes.Covers(f.recorded, seq) {
		return f.stopsAtOnce || !f.decidesAlike(seq, e) || seq <= f.replayThrough
	}
	return f.stopsAtOnce || !f.decidesAlike(seq, e) || f.waits
}

// decidesAlike reports whether this build agrees with the one that has decided a write, or else
// with the one that has logged it.
func (f *outcomeChecker) decidesAlike(seq uint64, e *datanodepb.Entry) bool {
	if decider := outcomes.DeciderOf(f.recorded, seq); decider != "" {
		return f.build.agreesWith(decider, datanode.DataVersions{})
	}
	return f.build.agreesOn(e)
}

// isUnchecked reports whether the program's own outcome of e counts, if none is recorded. Release
// 0.4.0 has recorded nothing, so a refusal of its entries can't be told from an ordinary one.
func (f *outcomeChecker) isUnchecked(seq uint64, e *datanodepb.Entry) bool {
	return f.build == nil || f.decidesAlike(seq, e) || e.GetBuild() == 0
}

// checkKnown returns a blockage if only the region leader can know the outcome of a write.
func (f *outcomeChecker) checkKnown(seq uint64, e *datanodepb.Entry) error {
	mayDecide := f.leads && !outcomes.InGap(f.recorded, seq) // some replica has decided the writes in a gap
	if mayDecide || f.isUnchecked(seq, e) && !f.waits || outcomes.Covers(f.recorded, seq) || seq <= f.acceptThrough {
		return nil
	}
	return f.block(seq, e, fmt.Sprintf("the outcome of write %d, which another build has decided, is not known here", seq))
}

// recordedRefusal returns the error with which a write was refused, or nil.
func (f *outcomeChecker) recordedRefusal(seq uint64) error {
	if !outcomes.IsRefused(f.recorded, seq) {
		return nil
	}
	if message, ok := outcomes.MessageOf(f.recorded, seq); ok {
		return decodeRefusal(message)
	}
	return errors.New("the write was refused, and the reason is no longer known")
}

// checkRefusal returns a blockage if the program has refused a write that a client may have seen
// succeed.
func (f *outcomeChecker) checkRefusal(seq uint64, e *datanodepb.Entry, refusal error) error {
	switch {
	case f.build == nil, seq <= f.acceptThrough, outcomes.IsRefused(f.recorded, seq):
		return nil
	case outcomes.Covers(f.recorded, seq):
		return f.block(seq, e, fmt.Sprintf("the program refuses write %d, which was applied: %.200q", seq, refusal))
	case f.decidesAlike(seq, e), f.isUnchecked(seq, e) && !outcomes.InGap(f.recorded, seq), e.GetOutcomeIsConfirmed():
		return nil
	}
	return f.block(seq, e, fmt.Sprintf("the program refuses write %d, which another build may have applied: %.200q", seq, refusal))
}

func (f *outcomeChecker) block(seq uint64, e *datanodepb.Entry, cause string) error {
	needed := cmp.Or(outcomes.DeciderOf(f.recorded, seq), f.nameOf(e.GetBuild()))
	return &blockage{
		BlockedError: datanode.BlockedError{NeededBuild: needed, Cause: cause},
		seq:          seq, unrecorded: !outcomes.Covers(f.recorded, seq),
	}
}

func (f *outcomeChecker) noteApplied(seq uint64, e *datanodepb.Entry) {
	if e.GetOutcomeIsConfirmed() || f.build != nil && !f.build.agreesOn(e) {
		f.unconfirmed = seq
	}
}

// noteDecided records that this build has given a write its outcome, if another one has logged it.
func (f *outcomeChecker) noteDecided(seq uint64, e *datanodepb.Entry) {
	if f.build == nil || !f.build.isLoggedByAnother(e) || seq <= f.recorded.GetLastSequence() {
		return
	}
	if len(f.decisions) == 0 { // one is enough, because no other build decides within a series
		f.decisions = []*datanodepb.Decision{{AfterSequence: seq - 1, Build: f.build.name}}
	}
	f.decisions[0].LastSequence = seq
}

func (f *outcomeChecker) noteRefused(seq uint64, refusal error, message []byte) {
	f.unconfirmed = seq
	f.messages = append(f.messages, &datanodepb.Refusal{Sequence: seq, Message: message})
	if _, fromSystem := errors.AsType[syscall.Errno](refusal); fromSystem {
		f.systemRefusal = seq
	}
}
