package raftfsm

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// Raft looks for missing heartbeats only at random intervals of one to two timeouts, and a follower
// refuses pre-votes until its own look. So an election waits for the slowest follower of a
// majority. A follower therefore also looks when it receives a pre-vote, and the election waits
// only for the fastest follower.
//
// No follower gives up its leader before the timeout. An election still needs a majority without
// contact for that long, and then the leader's lease has expired anyway.

// observeRaft subscribes to the pre-votes of other members.
func (el *electionManager) observeRaft() {
	el.group.raft.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, is := o.Data.(raft.RequestPreVoteRequest); is {
			el.checkHeartbeatTimeout()
		}
		return false
	}))
}

// checkHeartbeatTimeout makes a follower campaign now if its heartbeat timeout has expired. Raft
// has no API for that, but it checks the timeout whenever a reload shortens it.
func (el *electionManager) checkHeartbeatTimeout() {
	r := el.group.raft
	if r.State() != raft.Follower || time.Since(r.LastContact()) < r.ReloadableConfig().HeartbeatTimeout {
		return
	}
	el.group.reloadMu.Lock()
	defer el.group.reloadMu.Unlock()
	usual := r.ReloadableConfig()
	shorter := usual
	shorter.HeartbeatTimeout -= time.Nanosecond
	if err := errors.Join(r.ReloadConfig(shorter), r.ReloadConfig(usual)); err != nil {
		el.log.Warn("raft has refused new settings", "error", err)
	}
}
