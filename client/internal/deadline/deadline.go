// Package deadline tells whether an attempt of an RPC has timed out.
package deadline

import (
	"context"
	"time"
)

// Reached reports whether ctx is done or has reached its deadline. A gRPC server gets the deadline
// too, and may end the call before the timer of ctx has fired.
func Reached(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !time.Now().Before(deadline)
}
