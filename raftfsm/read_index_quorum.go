package raftfsm

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// fastQuorumCheckTimeout is the timeout of confirmWithFastestVoters, after which the leader falls
// back to asking all voters.
const fastQuorumCheckTimeout = 50 * time.Millisecond

// voterLinks are the connections over which a metasrv leader asks the voters for their terms. Only
// the goroutine of readIndex.leaderRounds uses them.
type voterLinks struct {
	links map[raft.ServerID]*peernet.Link
	// fastestVoters lists the voters that formed the quorum in the last confirmWithAllVoters,
	// fastest first. Later checks try only these voters, to save messages.
	fastestVoters []raft.ServerID
}

// confirmLeadership returns nil if a quorum of voters has not advanced beyond the given term. That
// proves that no newer leader existed at the time of the call. raft.VerifyLeader is not sufficient,
// because it also counts responses to earlier messages. Only the goroutine of
// readIndex.leaderRounds may call confirmLeadership.
func (ri *readIndex) confirmLeadership(ctx context.Context, term uint64) error {
	if ri.group.raft.State() != raft.Leader || ri.group.raft.CurrentTerm() != term {
		return metasrv.ErrNotLeader.With("member %s is no longer the metasrv leader of term %d", ri.id, term)
	}
	others, need := otherVotersForQuorum(ri.group.voters(), ri.id)
	if need == 0 || ri.confirmWithFastestVoters(ctx, others, need, term) {
		return nil
	}
	return ri.confirmWithAllVoters(ctx, others, need, term)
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

// confirmWithFastestVoters tries to confirm the leadership with a minimal quorum of the fastest
// voters, over persistent connections. It returns false if any of them is slow, down or in a newer
// term.
func (ri *readIndex) confirmWithFastestVoters(ctx context.Context, voters []raft.Server, need int, term uint64) bool {
	asked := ri.sortFastestFirst(voters)[:need]
	deadline := time.Now().Add(min(fastQuorumCheckTimeout, ri.timing.PeerTimeout))
	sent := 0
	for _, v := range asked {
		if ri.voterLinks.link(ri.peers.client, v.ID).Send(ctx, string(v.Address), deadline, ri.peers.termRequest(string(v.ID))) != nil {
			break
		}
		sent++
	}
	// Read all outstanding responses, even after a failure, so that the next check doesn't mistake
	// them for its own.
	agreed := 0
	for _, v := range asked[:sent] {
		response, err := ri.voterLinks.link(ri.peers.client, v.ID).Receive()
		if err == nil && response.GetTerm().GetTerm() > 0 && response.GetTerm().GetTerm() <= term {
			agreed++
		}
	}
	return agreed == need
}

// sortFastestFirst sorts voters in place by their response order in the last full quorum check, and
// returns them.
func (ri *readIndex) sortFastestFirst(voters []raft.Server) []raft.Server {
	rank := func(s raft.Server) int {
		if i := slices.Index(ri.voterLinks.fastestVoters, s.ID); i >= 0 {
			return i
		}
		return len(ri.voterLinks.fastestVoters)
	}
	slices.SortStableFunc(voters, func(a, b raft.Server) int { return rank(a) - rank(b) })
	return voters
}

// confirmWithAllVoters queries all the given voters concurrently, and succeeds once the needed
// number of them has confirmed term.
func (ri *readIndex) confirmWithAllVoters(ctx context.Context, voters []raft.Server, need int, term uint64) error {
	ctx, cancel := context.WithTimeout(ctx, ri.timing.PeerTimeout)
	defer cancel()
	type result struct {
		id   raft.ServerID
		term uint64
	}
	responses := make(chan result, len(voters))
	for _, v := range voters {
		ri.leaderRounds.wg.Go(func() { responses <- result{v.ID, ri.peers.fetchTerm(ctx, v)} })
	}
	var order []raft.ServerID
	agreed := 0
	for range voters {
		switch a := <-responses; {
		case a.term == 0: // no response
		case a.term > term:
			return metasrv.ErrNotLeader.With("member %s was the metasrv leader of term %d, but it is now term %d", ri.id, term, a.term)
		default:
			order = append(order, a.id)
			if agreed++; agreed >= need {
				ri.voterLinks.fastestVoters = order
				return nil
			}
		}
	}
	return metasrv.ErrNotReady.With("member %s can't reach a majority of the members", ri.id)
}

func (v *voterLinks) link(client *peernet.Client, id raft.ServerID) *peernet.Link {
	if v.links == nil {
		v.links = make(map[raft.ServerID]*peernet.Link)
	}
	if v.links[id] == nil {
		v.links[id] = &peernet.Link{Client: client}
	}
	return v.links[id]
}

func (v *voterLinks) close() {
	for _, l := range v.links {
		l.Close()
	}
	v.links = nil
}
