package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A member persists its vote before sending it, which takes several fsyncs. On a slow but usable
// disk this can exceed the election timeout, so that every election would fail. While there is no
// leader, the election timeout is therefore raised to twice the latency of the last vote.

// maxElectionTimeoutFactor caps the adaptive election timeout, as a multiple of the configured
// timeout. With even slower disks, an elected leader could not stay in office anyway.
const maxElectionTimeoutFactor = 8

// electionManager adapts the election timeout to slow disks, and starts an election at once when
// the leader's process has exited.
type electionManager struct {
	id       string
	timing   Timing
	network  peernet.Network
	log      *slog.Logger
	disk     *disk.Space
	self     *localMember
	group    *raftGroup
	links    *linkMonitor
	steering *leaderSteering
	backoff  *electionBackoff
}

// observeVoteLatency adapts the election timeout to the measured latency of a vote request.
func (el *electionManager) observeVoteLatency(took time.Duration) {
	usual := el.timing.Election
	if took > el.minTimeout(el.group.raft.ReloadableConfig()) {
		el.log.Warn("a vote took longer than an election may take, probably because of a slow disk, so the next election gets more time",
			"vote", took, "election", usual)
	}
	el.group.reloadConfig(func(c *raft.ReloadableConfig) {
		if _, leader := el.group.raft.LeaderWithID(); leader == "" {
			c.ElectionTimeout = max(min(2*took, maxElectionTimeoutFactor*usual), el.minTimeout(*c))
		}
	})
}

// minTimeout returns the configured election timeout, plus the backoff that is in effect in c.
func (el *electionManager) minTimeout(c raft.ReloadableConfig) time.Duration {
	return el.timing.Election + c.HeartbeatTimeout - el.timing.Heartbeat
}

// roundTrip returns the longest round trip that this member's timeouts must cover: to the metasrv
// leader, or to a majority once a near voter has failed.
func (el *electionManager) roundTrip() time.Duration {
	_, leader := el.group.raft.LeaderWithID()
	return max(el.links.positionOf(el.id).Fallback, el.links.roundTripTo(leader))
}

// runTimeoutResetLoop lets the backoff decay, adapts the timeouts to the round trip, and removes
// the extra time for slow votes whenever there is a leader. It runs until ctx is done.
func (el *electionManager) runTimeoutResetLoop(ctx context.Context) {
	for ctx.Err() == nil {
		el.backoff.decay()
		el.backoff.setRoundTrip(el.roundTrip())
		now := el.group.raft.ReloadableConfig()
		if _, leader := el.group.raft.LeaderWithID(); leader != "" && now.ElectionTimeout != el.minTimeout(now) {
			el.group.reloadConfig(func(c *raft.ReloadableConfig) { c.ElectionTimeout = el.minTimeout(*c) })
		}
		sleep.For(ctx, time.Second)
	}
}
