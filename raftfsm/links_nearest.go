package raftfsm

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Reads and writes call nearestQuorum for each batch. It uses the fastest recent ping, which shows
// the network alone: a busy processor doesn't lengthen it.

// unresponsive ranks a member after all that respond.
const unresponsive = time.Duration(math.MaxInt64)

// fastestRoundTripTo returns the shortest recent round trip to member id, or 0 if it is unknown.
func (lm *linkMonitor) fastestRoundTripTo(id raft.ServerID) time.Duration {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if link := lm.links[id]; link != nil {
		return link.fastest
	}
	return 0
}

// nearestQuorum returns the other voters that complete a majority soonest, and the longest round
// trip to them. It returns false if too few voters respond.
func (lm *linkMonitor) nearestQuorum() (voters []raft.Server, roundTrip time.Duration, found bool) {
	others, need := otherVotersForQuorum(lm.group.voters(), lm.id)
	if need == 0 || need > len(others) {
		return nil, 0, need == 0
	}
	lm.mu.Lock()
	defer lm.mu.Unlock()
	slices.SortStableFunc(others, func(a, b raft.Server) int { return cmp.Compare(lm.links[a.ID].cost(), lm.links[b.ID].cost()) })
	voters = others[:need]
	if lm.links[voters[need-1].ID].cost() == unresponsive {
		return nil, 0, false
	}
	for _, s := range voters {
		roundTrip = max(roundTrip, lm.links[s.ID].fastest)
	}
	return voters, roundTrip, true
}

// quorumRoundTrip returns the round trip to the nearest majority, or 0 if it is unknown.
func (lm *linkMonitor) quorumRoundTrip() time.Duration {
	_, roundTrip, _ := lm.nearestQuorum()
	return roundTrip
}

// cost ranks a link by the time in which a response can be expected. link may be nil.
func (link *peerLink) cost() time.Duration {
	switch {
	case link == nil, link.failed, link.missedRequest, link.fastest == 0:
		return unresponsive
	case link.meter.State() == peerpb.LinkState_LINK_STATE_LOSSY:
		return link.fastest + time.Second
	}
	return link.fastest
}

// recordMissedRequest keeps member id out of nearestQuorum until it responds to a ping.
func (lm *linkMonitor) recordMissedRequest(id raft.ServerID) {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if link := lm.links[id]; link != nil {
		link.missedRequest = true
	}
}
