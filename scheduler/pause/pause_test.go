package pause

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/internal/termtest"
)

// A pause lasts for its duration, whatever the clock of the metasrv leader showed at its beginning.
func TestPauseEndsOnTime(t *testing.T) {
	for _, test := range []struct {
		name          string
		ahead, length time.Duration
		// unseen is how long the pause has lasted when a metasrv leader with the right time begins.
		unseen time.Duration
	}{
		{"right clock", 0, 2 * time.Hour, 0},
		{"a day ahead", 24 * time.Hour, 2 * time.Hour, 0},
		{"a day ahead, corrected later", 24 * time.Hour, 2 * time.Hour, time.Hour},
		{"ahead by less than the pause has lasted", 30 * time.Minute, 2 * time.Hour, time.Hour},
		{"without an end", 24 * time.Hour, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := clustertest.New(t)
			c.SetTerm(1)
			term := termtest.Begin(t, c, 1)
			c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{Change: &storagepb.ConfigureScheduler_Pause{
				Pause: &metasrvpb.SchedulerPause{SinceMs: time.Now().Add(test.ahead).UnixMilli(), DurationMs: uint64(test.length.Milliseconds())},
			}})
			pass := func(d time.Duration) decision.Settings {
				for range d / time.Second {
					time.Sleep(time.Second)
					c.Advance(time.Second)
				}
				settings, err := decision.SettingsOf(c.View())
				if err != nil {
					t.Fatal(err)
				}
				return settings
			}
			end := time.Now().Add(test.length)
			pass(test.unseen)
			defer termtest.Run(term, func(ctx context.Context) { Run(ctx, term) })()
			settings := pass(119*time.Minute - test.unseen)
			if settings.PauseReason(time.Now()) == "" || test.length != 0 && settings.PauseEnd().Sub(end).Abs() > checkInterval {
				t.Errorf("%s: after 119 minutes, the pause is %v, want its end at %s", test.name, settings.Pause, end)
			}
			if settings := pass(2 * time.Minute); (settings.Pause == nil) != (test.length != 0) {
				t.Errorf("%s: after 121 minutes, the pause is %v", test.name, settings.Pause)
			}
		})
	}
}
