package pipeline

import (
	"context"
	"errors"

	otelcodes "go.opentelemetry.io/otel/codes"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// traceError records the error type on the request's span. Only server faults mark the span as
// failed, not client errors or redirects.
func traceError(ctx context.Context, code codes.Code, err error) {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return
	}
	reason := code.String()
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		reason = e.Reason
	}
	span.SetAttributes(semconv.ErrorTypeKey.String(reason))
	if rpcerr.IsInternal(code) || code == codes.DeadlineExceeded || code == codes.Unavailable && reason != metasrv.ErrNotLeader.Reason {
		span.SetStatus(otelcodes.Error, reason)
	}
}

// traceID returns the trace id in ctx, or "" if the trace is not sampled.
func traceID(ctx context.Context) string {
	if c := trace.SpanContextFromContext(ctx); c.IsSampled() {
		return c.TraceID().String()
	}
	return ""
}
