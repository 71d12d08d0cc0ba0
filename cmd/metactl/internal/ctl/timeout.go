package ctl

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"
)

// WithIdleTimeout returns a context with an idle timeout of limit. Each call of progress resets the
// timeout.
func WithIdleTimeout(ctx context.Context, limit time.Duration) (_ context.Context, progress func(), cancel func()) {
	ctx, end := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { end(fmt.Errorf("no data arrived for %v: %w", limit, context.DeadlineExceeded)) })
	return ctx, func() { timer.Reset(limit) }, func() {
		timer.Stop()
		end(nil)
	}
}

// WithTimeout calls f with a context that times out after limit.
func WithTimeout[T any](ctx context.Context, limit time.Duration, f func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return f(ctx)
}

// Call calls the method of a gRPC client within env.Timeout.
func Call[Request, Response any](
	ctx context.Context, env *Env, method func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request,
) (Response, error) {
	return WithTimeout(ctx, env.Timeout, func(ctx context.Context) (Response, error) { return method(ctx, req) })
}
