package raftfsm

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// A member stores its vote on disk before it sends the vote, which takes several syncs. On a slow
// disk that may take longer than an election. Then every election would end before its votes
// arrive, although the disks are fast enough for a metasrv leader. So while there is no leader,
// elections get twice the time that the last vote took.

// maxElectionFactor limits the time of an election, as a multiple of the configured time. Followers
// with even slower disks could not keep the metasrv leader that they elect.
const maxElectionFactor = 8

// elections adapts the election timeout to slow disks, and starts an election at once when the
// leader's process has exited.
type elections struct {
	id       string
	timing   Timing
	network  peernet.Network
	log      *slog.Logger
	disk     *disk.Space
	self     *localMember
	group    *raftGroup
	steering *steering
}

// observeVote adapts the time of elections to the time that another member needed for its vote.
func (el *elections) observeVote(took time.Duration) {
	usual := el.timing.Election
	if took > usual {
		el.log.Warn("a vote took longer than an election may take, probably because of a slow disk, so the next election gets more time",
			"vote", took, "election", usual)
	}
	el.group.reload(func(c *raft.ReloadableConfig) {
		if _, leader := el.group.raft.LeaderWithID(); leader == "" {
			c.ElectionTimeout = min(max(2*took, usual), maxElectionFactor*usual)
		}
	})
}

// resetTimeout restores the configured time of elections after an election was won. It runs until
// ctx ends.
func (el *elections) resetTimeout(ctx context.Context) {
	for ctx.Err() == nil {
		if _, leader := el.group.raft.LeaderWithID(); leader != "" && el.group.raft.ReloadableConfig().ElectionTimeout != el.timing.Election {
			el.group.reload(func(c *raft.ReloadableConfig) { c.ElectionTimeout = el.timing.Election })
		}
		sleep(ctx, time.Second)
	}
}
