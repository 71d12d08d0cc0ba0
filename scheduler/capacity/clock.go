package capacity

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// maxClockSkew is by how much the clocks of members may differ without a correction.
const maxClockSkew = time.Minute

// correctTimes replaces times of decisions that are in the future by now. Such times are from a
// clock that was ahead. So no cooldown or timeout lasts longer than configured.
func (l *Loop) correctTimes(ctx context.Context, view state.View, now time.Time) error {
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
		if err := l.record(ctx, d); err != nil {
			return err
		}
	}
	return nil
}
