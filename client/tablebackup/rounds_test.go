package tablebackup

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
)

// runSilentTask runs a task whose datanode takes that long for a step. It returns the attempts.
func runSilentTask(t *testing.T, takes time.Duration) (attempts int, err error) {
	silent := func(ctx context.Context, w *watchdog) error {
		attempts++
		return w.watch(func() error {
			sleep.For(ctx, takes)
			return ctx.Err()
		})
	}
	err = runRounds(t.Context(), Options{}, func(context.Context) ([]task, error) { return []task{silent}, nil })
	return attempts, err
}

func TestSlowDatanodeGetsMoreTimeAndHangingOneFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if attempts, err := runSilentTask(t, 3*time.Minute); attempts != 3 || err != nil {
			t.Errorf("a slow datanode: %d attempts, %v", attempts, err)
		}
		if attempts, err := runSilentTask(t, 24*time.Hour); attempts != minFailedRounds || !errors.Is(err, errSilent) {
			t.Errorf("a hanging datanode: %d attempts, %v", attempts, err)
		}
	})
}

func TestFailureAfterALongRoundIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		failover := func(context.Context, *watchdog) error {
			time.Sleep(time.Until(began.Add(time.Hour)))
			if time.Since(began) < time.Hour+time.Minute {
				return metasrv.ErrNotReady
			}
			return nil
		}
		must(t, runRounds(t.Context(), Options{}, func(context.Context) ([]task, error) { return []task{failover}, nil }))
	})
}
