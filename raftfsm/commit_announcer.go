package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/machine"
)

// commitAnnounceDelay is how long a commit waits for an append that carries it to the followers.
// So a busy metasrv leader sends no extra messages.
const commitAnnounceDelay = time.Millisecond

// announceCommits tells the followers of each applied entry, until ctx is done. Their reads and
// watches wait for that.
func (rg *raftGroup) announceCommits(ctx context.Context) {
	announced := uint64(0)
	for rg.applied.AwaitPosition(ctx, func(p *machine.Position) bool { return p.Index > announced }) == nil {
		announced = rg.applied.Index()
		sleep.For(ctx, commitAnnounceDelay)
		rg.trans.AnnounceCommit(announced)
	}
}
