package raftfsm

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
)

// catchUpInterval is how often a newly started member checks whether it has caught up.
const catchUpInterval = 100 * time.Millisecond

// catchUpTracker detects when a newly started member has caught up with the metasrv leader.
type catchUpTracker struct {
	id      string
	applied *fsm.AppliedState
	group   *raftGroup
	peers   *peerClient
	leader  *leaderState

	done atomic.Bool
}

// hasCaughtUp reports whether this member has caught up with the metasrv leader at least once since
// it started.
func (cu *catchUpTracker) hasCaughtUp() bool { return cu.done.Load() }

// run fetches the metasrv leader's applied index once, and sets cu.done when this member reaches
// that index or becomes the leader.
func (cu *catchUpTracker) run(ctx context.Context) {
	ticker := time.NewTicker(catchUpInterval)
	defer ticker.Stop()
	var goal uint64 // 0 until the metasrv leader has responded
	for {
		if _, leads := cu.leader.current(); leads || goal > 0 && cu.applied.Index() >= goal {
			cu.done.Store(true)
			return
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if goal == 0 {
			goal = cu.fetchLeaderIndex(ctx)
		}
	}
}

// fetchLeaderIndex returns the applied index of the metasrv leader. It returns 0 if no other member
// leads, or if the leader doesn't respond.
func (cu *catchUpTracker) fetchLeaderIndex(ctx context.Context) uint64 {
	addr, leader := cu.group.raft.LeaderWithID()
	if leader == "" || string(leader) == cu.id {
		return 0
	}
	response, err := cu.peers.client.Call(ctx, string(addr), cu.peers.termRequest(string(leader)))
	if err != nil {
		return 0
	}
	return response.GetTerm().GetAppliedIndex()
}
