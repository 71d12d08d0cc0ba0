package autoadmin

import (
	"context"
	"errors"
	"maps"
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/moves"
)

// keyChecks finds the keys that make single regions of hash tables too large or too busy. Such a
// region gets no decision, which would sample its keys. The checks run one at a time, and repeat
// with the backoff of a failed decision. A new metasrv leader starts afresh.
type keyChecks struct {
	all map[splitAttempt]*keyCheck
	// queue has the splits whose checks are due. The first one is running.
	queue []*metasrvpb.Decision
}

type keyCheck struct {
	// refusal names the key that the last check has found, or is "".
	refusal string
	queued  bool
	due     time.Time
	delay   time.Duration
}

// refusal returns why one key makes the split d useless, or "". It queues a check if one is due.
func (k *keyChecks) refusal(d *metasrvpb.Decision, now time.Time) string {
	c := k.all[attemptOf(d)]
	if c == nil {
		c = &keyCheck{}
		k.all[attemptOf(d)] = c
	}
	if !c.queued && !now.Before(c.due) {
		c.queued = true
		k.queue = append(k.queue, d)
	}
	return c.refusal
}

// advanceKeyChecks starts or finishes the first check of the queue.
func (l *Loop) advanceKeyChecks(ctx context.Context, m *roundState) {
	k := &l.keyChecks
	maps.DeleteFunc(k.all, func(_ splitAttempt, c *keyCheck) bool { return !c.queued && m.now.Sub(c.due) > c.delay })
	if len(k.queue) == 0 || !m.isPolicyEnabled(splitPolicy) {
		return
	}
	refusal, err := l.moves.FindDominantKey(ctx, k.queue[0])
	if errors.Is(err, moves.ErrSampling) {
		return
	}
	c := k.all[attemptOf(k.queue[0])]
	k.queue = k.queue[1:]
	if refusal != c.refusal {
		l.planner.ShortenInterval() // the next plan reports it
	}
	c.refusal = refusal
	c.queued = false
	c.delay = min(max(minRetryBackoff, 2*c.delay), maxRetryBackoff)
	c.due = m.now.Add(c.delay)
}
