// Package pause ends a pause of the scheduler on time, even if the clock was wrong when it began.
// The policies obey a pause by themselves: see decision.Settings.Paused.
package pause

import (
	"context"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
)

const (
	// period is the time between two checks of the pause.
	period = 5 * time.Second
	// maxClockSkew is by how much the clocks of members may differ without a correction.
	maxClockSkew = time.Minute
)

// Run corrects the pause in the settings until ctx ends.
func Run(ctx context.Context, t *control.Term) {
	for control.Pause(ctx, period) {
		set, err := decision.SettingsOf(t.View())
		if err == nil {
			if command := correction(set, time.Now(), t.Now()); command != nil {
				err = t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, command)
			}
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("the pause of the scheduler could not be updated yet", "error", err)
		}
	}
}

// correction returns the command that removes a pause whose time is over, or that gives a pause its
// real end. It returns nil if there is nothing to do.
//
// Leader time doesn't depend on wall clocks, but stands still while there is no metasrv leader. So
// a pause has lasted for the longer of both times.
func correction(set decision.Settings, now time.Time, leaderNow state.LeaderTime) *storagepb.ConfigureScheduler {
	p := set.GetPause()
	if p.GetDurationMs() == 0 {
		return nil
	}
	left := set.PauseEnd().Sub(now)
	lasted := min(p.DurationMs, uint64(max(leaderNow, set.PausedAt)-set.PausedAt))
	leftMs := p.DurationMs - lasted
	switch {
	case left <= 0 || leftMs == 0:
		return &storagepb.ConfigureScheduler{Version: set.Version, Change: &storagepb.ConfigureScheduler_Resume{Resume: true}}
	case left > time.Duration(leftMs)*time.Millisecond+maxClockSkew:
		return &storagepb.ConfigureScheduler{Version: set.Version, Change: &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{
			SinceMs: now.UnixMilli(), DurationMs: leftMs, Reason: p.Reason,
		}}}
	}
	return nil
}
