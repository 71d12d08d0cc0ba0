// Package pause resumes a paused scheduler when the pause expires, even if the wall clock was wrong
// at the start of the pause. The package doesn't enforce the pause: each policy checks
// decision.Settings.PauseReason.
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
	// checkInterval is the interval between checks for an expired pause.
	checkInterval = 5 * time.Second
	// maxClockSkew is the clock error that is tolerated before a pause's end time is corrected.
	maxClockSkew = time.Minute
)

// Run removes an expired scheduler pause and corrects a wrong end time, until ctx is cancelled.
func Run(ctx context.Context, t *control.Term) {
	for control.Pause(ctx, checkInterval) {
		settings, err := decision.SettingsOf(t.View())
		if err == nil {
			if command := planPauseUpdate(settings, time.Now(), t.Now()); command != nil {
				err = t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, command)
			}
		}
		if err != nil && ctx.Err() == nil {
			t.Log.Warn("the pause of the scheduler could not be updated yet", "error", err)
		}
	}
}

// planPauseUpdate returns the command that removes an expired pause or corrects its end time, or
// nil if neither is needed.
//
// The pause expires as soon as its duration has elapsed on either the wall clock or the leader
// clock. Neither is reliable alone: wall clocks can be wrong, and the leader clock stops while
// there is no metasrv leader.
func planPauseUpdate(settings decision.Settings, now time.Time, leaderNow state.LeaderTime) *storagepb.ConfigureScheduler {
	p := settings.GetPause()
	if p.GetDurationMs() == 0 {
		return nil
	}
	left := settings.PauseEnd().Sub(now)
	lasted := min(p.DurationMs, uint64(max(leaderNow, settings.PausedAt)-settings.PausedAt))
	leftMs := p.DurationMs - lasted
	switch {
	case left <= 0 || leftMs == 0:
		return &storagepb.ConfigureScheduler{Version: settings.Version, Change: &storagepb.ConfigureScheduler_Resume{Resume: true}}
	case left > time.Duration(leftMs)*time.Millisecond+maxClockSkew:
		return &storagepb.ConfigureScheduler{Version: settings.Version, Change: &storagepb.ConfigureScheduler_Pause{Pause: &metasrvpb.SchedulerPause{
			SinceMs: now.UnixMilli(), DurationMs: leftMs, Reason: p.Reason,
		}}}
	}
	return nil
}
