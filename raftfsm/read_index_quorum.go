package raftfsm

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
)

// nearestVotersTimeout is the timeout of confirmWithNearestVoters, beyond the round trips that a
// new connection needs. The leader then asks all voters.
const nearestVotersTimeout = 50 * time.Millisecond

// confirmLeadership returns nil if a quorum of voters has not advanced beyond the given term. That
// proves that no newer leader existed at the time of the call. raft.VerifyLeader is not sufficient,
// because it also counts responses to earlier messages.
func (ri *readIndex) confirmLeadership(ctx context.Context, links memberLinks, term uint64) error {
	if err := ri.checkOwnTerm(term); err != nil {
		return err
	}
	if ri.confirmWithNearestVoters(ctx, links, term) {
		return nil
	}
	others, need := otherVotersForQuorum(ri.group.voters(), ri.id)
	return ri.confirmWithAllVoters(ctx, others, need, term)
}

// checkOwnTerm returns an error unless this member still leads in term.
func (ri *readIndex) checkOwnTerm(term uint64) error {
	if ri.group.raft.State() != raft.Leader || ri.group.raft.CurrentTerm() != term {
		return metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", ri.id, term)
	}
	return nil
}

// otherVotersForQuorum returns the voters except self, and how many of them are needed for a
// quorum. A member that is being removed may be missing from voters, and then doesn't count itself.
func otherVotersForQuorum(voters []raft.Server, self string) (others []raft.Server, need int) {
	need = len(voters)/2 + 1
	for _, s := range voters {
		if string(s.ID) == self {
			need--
			continue
		}
		others = append(others, s)
	}
	return others, need
}

// confirmWithNearestVoters tries to confirm the leadership with a minimal quorum, which saves
// messages. It returns false if any of its voters is slow, down or in a newer term.
func (ri *readIndex) confirmWithNearestVoters(ctx context.Context, links memberLinks, term uint64) bool {
	asked, roundTrip, found := ri.links.nearestQuorum()
	if !found {
		return false
	}
	deadline := time.Now().Add(min(nearestVotersTimeout+connectRoundTrips*roundTrip, ri.timing.PeerTimeout))
	sent := 0
	for _, v := range asked {
		if links.to(ri.peers.client, v.ID).Send(ctx, string(v.Address), deadline, ri.peers.termRequest(string(v.ID))) != nil {
			ri.links.recordMissedRequest(v.ID)
			break
		}
		sent++
	}
	// Read all outstanding responses, even after a failure, so that the next check doesn't mistake
	// them for its own.
	agreed := 0
	for _, v := range asked[:sent] {
		response, err := links.to(ri.peers.client, v.ID).Receive()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			ri.links.recordMissedRequest(v.ID)
		case err == nil && response.GetTerm().GetTerm() > 0 && response.GetTerm().GetTerm() <= term:
			agreed++
		}
	}
	return agreed == len(asked)
}

// confirmWithAllVoters queries all the given voters concurrently, and succeeds once the needed
// number of them has confirmed term.
func (ri *readIndex) confirmWithAllVoters(ctx context.Context, voters []raft.Server, need int, term uint64) error {
	if need == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, ri.timing.PeerTimeout)
	defer cancel()
	terms := make(chan uint64, len(voters))
	for _, v := range voters {
		ri.leaderRounds.wg.Go(func() { terms <- ri.peers.fetchTerm(ctx, v) })
	}
	agreed := 0
	for range voters {
		switch other := <-terms; {
		case other == 0: // no response
		case other > term:
			return metasrv.ErrNotLeader.With("member %s was the metasrv leader of term %d, but it is now term %d", ri.id, term, other)
		default:
			if agreed++; agreed >= need {
				return nil
			}
		}
	}
	return metasrv.ErrNotReady.With("member %s can't reach a majority of the members", ri.id)
}
