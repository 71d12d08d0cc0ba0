package capacity

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxClockSkew is how far in the future a decision's timestamp may be before it is corrected.
const maxClockSkew = time.Minute

// clampFutureTimestamps resets decision timestamps that lie in the future to now. They come from a
// skewed clock, and would make cooldowns and timeouts last longer than configured.
func (l *Loop) clampFutureTimestamps(ctx context.Context, view state.View, now time.Time) error {
	all, err := latestDecisions(view)
	if err != nil {
		return err
	}
	for _, d := range all {
		ahead := int64(0)
		for _, at := range []*int64{&d.DecidedAtMs, &d.StartedAtMs, &d.EndedAtMs} {
			if by := *at - now.UnixMilli(); by > maxClockSkew.Milliseconds() {
				*at, ahead = now.UnixMilli(), max(ahead, by)
			}
		}
		if ahead == 0 {
			continue
		}
		for _, at := range []*int64{&d.NeededAtMs, &d.RetryAtMs} {
			if *at > now.UnixMilli() {
				*at = max(now.UnixMilli(), *at-ahead)
			}
		}
		if err := l.recordDecision(ctx, d); err != nil {
			return err
		}
	}
	return nil
}
