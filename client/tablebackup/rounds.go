package tablebackup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/internal/sleep"
)

const (
	// A job fails once its rounds have failed for noProgressTimeout, and minFailedRounds times,
	// without a task that has succeeded.
	noProgressTimeout = 2 * time.Minute
	minFailedRounds   = 3
	// The pause between two rounds doubles from minPause to maxPause.
	minPause = 100 * time.Millisecond
	maxPause = 2 * time.Second
	// warningInterval is the least time between two warnings about failed tasks.
	warningInterval = 15 * time.Second
	// firstSilence is how long a datanode may take for one step. It doubles each time that it
	// expires.
	firstSilence = time.Minute
)

// task copies one region or replica. It calls the datanode with watchdog.
type task func(ctx context.Context, watchdog *watchdog) error

// runRounds runs the tasks that plan returns, and repeats both until no task fails.
func runRounds(ctx context.Context, options Options, plan func(context.Context) ([]task, error)) error {
	silence := firstSilence
	pause := minPause
	failedRounds := 0
	var failingSince, warnedAt time.Time
	for {
		var result roundResult
		tasks, err := plan(ctx)
		if err == nil {
			result = runRound(ctx, tasks, options.parallel(), silence)
			err = result.err
		}
		if err == nil || ctx.Err() != nil || !isTransient(err) {
			return withCause(ctx, err)
		}
		if result.progressed || failedRounds == 0 {
			failedRounds = 0
			failingSince = time.Now()
			pause = minPause
		}
		if result.timedOut {
			silence *= 2
		}
		failedRounds++
		if failedRounds >= minFailedRounds && time.Since(failingSince) > noProgressTimeout {
			return fmt.Errorf("no progress for %s: %w", time.Since(failingSince).Round(time.Second), err)
		}
		if failedRounds >= minFailedRounds && time.Since(warnedAt) > warningInterval {
			options.warn("trying again: %v", err)
			warnedAt = time.Now()
		}
		if !sleep.For(ctx, pause) {
			return withCause(ctx, err)
		}
		pause = min(2*pause, maxPause)
	}
}

// withCause returns why ctx has ended, if that explains err.
func withCause(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	return cmp.Or(context.Cause(ctx), err)
}

// roundResult says how a round has ended. err is a permanent error, or else the last transient one.
type roundResult struct {
	err        error
	progressed bool
	timedOut   bool
}

func runRound(ctx context.Context, tasks []task, parallel int, silence time.Duration) (result roundResult) {
	var mu sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, run := range tasks {
		group.Go(func() error {
			ctx, cancel := context.WithCancelCause(ctx)
			defer cancel(nil)
			err := ctx.Err()
			if err == nil {
				err = run(ctx, &watchdog{ctx: ctx, cancel: cancel, silence: silence})
			}
			if err != nil && !isTransient(err) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			result.err = cmp.Or(err, result.err)
			result.progressed = result.progressed || err == nil
			result.timedOut = result.timedOut || errors.Is(context.Cause(ctx), errSilent)
			return nil
		})
	}
	permanent := group.Wait()
	result.err = cmp.Or(permanent, result.err)
	return result
}

// isTransient reports whether another round may succeed after err. The store's calls have been
// repeated already.
func isTransient(err error) bool {
	if _, isStore := errors.AsType[*FileError](err); isStore || errors.Is(err, ErrNotOffered) || errors.Is(err, errImportFails) {
		return false
	}
	_, isOutdated := datanode.AsInvalidRoute(err)
	_, isThrottled := client.AsThrottled(err)
	switch status.Code(datanode.ToGRPC(err)) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown:
		return true
	}
	return isOutdated || isThrottled
}

var errSilent = errors.New("the datanode has not responded")

// watchdog cancels a task whose datanode is silent. The time in the store and under the rate limit
// doesn't count.
type watchdog struct {
	ctx     context.Context
	cancel  context.CancelCauseFunc
	silence time.Duration
}

// watch runs one step of a stream.
func (w *watchdog) watch(step func() error) error {
	timer := time.AfterFunc(w.silence, func() { w.cancel(fmt.Errorf("%w for %s", errSilent, w.silence)) })
	defer timer.Stop()
	return withCause(w.ctx, step())
}

// receive returns the next message of a stream.
func receive[M any](w *watchdog, stream interface{ Recv() (*M, error) }) (message *M, err error) {
	err = w.watch(func() (err error) {
		message, err = stream.Recv()
		return err
	})
	return message, err
}
