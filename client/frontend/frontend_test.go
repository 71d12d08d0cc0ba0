package frontend

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// The datanode's copy of the deadline can end an attempt before the frontend's own timer has fired.
func TestAttemptThatTheDatanodeEndsAtItsDeadlineDoublesTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// Two timers of the same instant fire in a random order.
		for range 50 {
			var timeouts []time.Duration
			err := retry(t.Context(), func(ctx context.Context, _ context.CancelFunc) (<-chan struct{}, error) {
				deadline, _ := ctx.Deadline()
				timeouts = append(timeouts, time.Until(deadline))
				if len(timeouts) == 2 {
					return nil, nil
				}
				time.Sleep(time.Until(deadline))
				return nil, status.Error(codes.DeadlineExceeded, "context deadline exceeded")
			})
			if err != nil {
				t.Fatal(err)
			}
			if timeouts[1] != 2*timeouts[0] {
				t.Fatalf("the attempts had the timeouts %v", timeouts)
			}
		}
	})
}
