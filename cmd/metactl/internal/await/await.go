// Package await implements --wait of metactl: the flag, the polling, and the conditions under which
// changes are complete. It prints nothing.
package await

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/metasrv/metasrv/internal/sleep"
)

const pollInterval = 250 * time.Millisecond

// ErrLimit means that the duration of --wait has passed.
var ErrLimit = errors.New("the time of --wait is up")

// ErrFailed means that the awaited change will not happen.
var ErrFailed = errors.New("the change has failed")

// Poll calls check until it fails or returns no pending work, and calls progress when the pending
// work changes. A limit of 0 means no limit.
func Poll(ctx context.Context, limit time.Duration, check func() (pending string, err error), progress func(pending string)) error {
	start, last := time.Now(), ""
	for {
		asked := time.Now()
		pending, err := check()
		if err != nil || pending == "" {
			return err
		}
		if pending != last {
			last = pending
			progress(pending)
		}
		if limit > 0 && time.Since(start) >= limit {
			return fmt.Errorf("%w after %s: %s", ErrLimit, limit, pending)
		}
		if !sleep.For(ctx, max(pollInterval, time.Since(asked))) { // an expensive check runs less often
			return ctx.Err()
		}
	}
}
