package replicated

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// maxRefusals is the number of refusals that a replica remembers for comparisons.
const maxRefusals = 1 << 14

// refusals has the entries that a state machine has refused. Replicas compare them, because a
// refusal may be a local I/O error.
type refusals struct {
	// seqs is in rising order. It is complete for the entries that follow entry after.
	after uint64
	seqs  []uint64
}

func (r *refusals) add(seq uint64) {
	if len(r.seqs) >= maxRefusals {
		r.after, r.seqs = max(r.after, r.seqs[0]), r.seqs[1:]
	}
	r.seqs = append(r.seqs, seq)
}

func (r *refusals) last() uint64 {
	if len(r.seqs) == 0 {
		return 0
	}
	return r.seqs[len(r.seqs)-1]
}

// within returns the part of seqs with after < seq <= last.
func within(seqs []uint64, after, last uint64) []uint64 {
	from, _ := slices.BinarySearch(seqs, after+1)
	to, _ := slices.BinarySearch(seqs, last+1)
	return seqs[from:max(from, to)]
}

// outcomes returns what is known of the entries that follow entry after, up to last.
func (p *frozenProgress) outcomes(after, last uint64) *datanodepb.Outcomes {
	after, last = max(after, p.refusals.after), min(last, p.applied.Seq)
	return &datanodepb.Outcomes{AfterSequence: after, LastSequence: last, RefusedSequences: within(p.refusals.seqs, after, last)}
}

// firstApplied returns the first of the entries refused that other has applied, or 0.
func firstApplied(refused []uint64, other *datanodepb.Outcomes) uint64 {
	for _, seq := range within(refused, other.GetAfterSequence(), other.GetLastSequence()) {
		if _, found := slices.BinarySearch(other.GetRefusedSequences(), seq); !found {
			return seq
		}
	}
	return 0
}

// compareWithLeader completes the response of a follower that has the leader's log up to its Ack.
func (r *replica) compareWithLeader(request *datanodepb.AppendRequest, resp *datanodepb.AppendResponse) {
	own, theirs := r.current.Load(), request.GetOutcomes()
	if theirs == nil {
		return
	}
	matched := resp.GetAck().GetLogSequence()
	resp.Outcomes = own.outcomes(theirs.GetAfterSequence(), matched)
	if seq := firstApplied(within(own.refusals.seqs, 0, matched), theirs); seq != 0 {
		r.diverge(fmt.Errorf("it has refused write %d, which the region leader has applied", seq))
	} else if seq := firstApplied(theirs.GetRefusedSequences(), resp.Outcomes); seq != 0 && request.GetLeaderPrevails() {
		// The leader may have failed in a replay, after the write was acknowledged.
		if err := r.saveWritesFrom(seq); err != nil {
			r.logger.Error("a write that the region leader has refused can't be saved", "error", err)
		} else {
			r.diverge(fmt.Errorf("it has applied write %d, which the region leader has refused", seq))
		}
	} else {
		return
	}
	resp.Ack, resp.Diverged = nil, true
}

// compareWithFollower returns an error if a response shows that one of the two must be rebuilt.
func (r *replica) compareWithFollower(p datanode.Progress, resp *datanodepb.AppendResponse) error {
	seq := firstApplied(r.current.Load().refusals.seqs, resp.GetOutcomes())
	switch {
	case resp.GetDiverged() && seq != 0: // its successor must not apply that entry again
		return errors.Join(errDiverged, r.replaceLogByCheckpoint())
	case resp.GetDiverged():
		return errDiverged
	case seq != 0 && p.InSync:
		r.diverge(fmt.Errorf("it has refused write %d, which node %d has applied", seq, p.Peer.GetId()))
		return errDiverged
	}
	return nil
}

// confirmRefusals lets the followers contradict the leader's refusals before a client sees them.
func (r *replica) confirmRefusals(ctx context.Context) error {
	if last := r.current.Load().refusals.last(); last != 0 && last != r.confirmedRefusal.Load() {
		if _, err := r.s.node.ProbeFollowers(ctx, r.info.Region); err != nil {
			return err
		}
		r.confirmedRefusal.Store(last)
	}
	return context.Cause(r.ctx)
}
