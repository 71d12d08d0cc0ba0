package locks

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
)

// Period is the interval between scans for expired lock holders. It bounds the delay of their
// removal.
const Period = 250 * time.Millisecond

// Loop removes expired lock holders during one leader term.
type Loop struct {
	*control.Term
	// Renewals holds the in-memory renewals that Renew accepted while the raft log rejected writes.
	Renewals lock.Renewals
}

// New returns the lock expiry loop for term t.
func New(t *control.Term) *Loop { return &Loop{Term: t} }

// Run removes the lock holders that were not renewed in time, until ctx is cancelled.
func (l *Loop) Run(ctx context.Context) {
	since := l.Now()
	for range sleep.Every(ctx, Period) {
		open := false
		l.Node.Glance(func(v state.View) { open = lock.AnyHolder(v) })
		if !open {
			continue
		}
		// A renewal that was sent in time may still wait in this member.
		now := l.Now()
		now -= min(now, state.LeaderTime(2*l.ReadDelay().Milliseconds()))
		if expired := l.Renewals.Expire(l.View(), since, now); len(expired) > 0 {
			l.removeExpired(ctx, expired)
		}
	}
}

// removeExpired removes expired holders, unless they were renewed in the meantime.
func (l *Loop) removeExpired(ctx context.Context, expired []*storagepb.HolderUse) {
	err := l.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_EXPIRE_HOLDERS, &storagepb.ExpireHolders{Holders: expired})
	switch {
	case err == nil:
		l.Log.Info("holders of locks and candidacies expired that were not renewed", "holders", len(expired))
	case ctx.Err() == nil:
		l.Log.Warn("holders that were not renewed could not be removed yet", "holders", len(expired), "error", err)
	}
}
