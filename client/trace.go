package client

import (
	"context"
	"net"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/internal/rpcspec"
)

// tracer creates the spans of all clients, using the global tracer provider whenever one is set.
// The client avoids gRPC's tracing hooks, because they slow down every call even when tracing is
// off.
var tracer = otel.Tracer("github.com/metasrv/metasrv/client")

// noopSpan is a no-op span for calls that are not traced.
var noopSpan = trace.SpanFromContext(context.Background())

// traceCall starts the parent span for all attempts of a call. Background RPCs, such as a Holder's
// keep-alives, get no span.
func traceCall(ctx context.Context, method string) (context.Context, trace.Span) {
	if rpcspec.Of(method).NoClientSpan {
		return ctx, noopSpan
	}
	ctx, span := tracer.Start(ctx, "metasrv call")
	if span.IsRecording() {
		name := strings.TrimPrefix(method, "/")
		span.SetName("call " + name)
		span.SetAttributes(semconv.RPCMethod(name))
	}
	return ctx, span
}

// traceAttempt starts the span for one attempt, and injects the trace context into the outgoing
// metadata. It does nothing if ctx is not part of a trace.
func traceAttempt(ctx context.Context, method, addr string) (context.Context, trace.Span) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, noopSpan
	}
	name := strings.TrimPrefix(method, "/")
	ctx, span := tracer.Start(ctx, name, trace.WithSpanKind(trace.SpanKindClient))
	if span.IsRecording() {
		host, port, _ := net.SplitHostPort(addr)
		number, _ := strconv.Atoi(port)
		span.SetAttributes(semconv.RPCSystemNameGRPC, semconv.RPCMethod(name), semconv.ServerAddress(host), semconv.ServerPort(number))
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	for key, value := range carrier {
		ctx = metadata.AppendToOutgoingContext(ctx, key, value)
	}
	return ctx, span
}

// endSpan ends span. If err is not nil, it records only the reason or code, because the message may
// contain user data such as keys.
func endSpan(span trace.Span, err error) {
	if err != nil && span.IsRecording() {
		reason := Reason(err)
		if reason == "" {
			reason = status.Code(err).String()
		}
		span.SetAttributes(semconv.ErrorTypeKey.String(reason))
		span.SetStatus(codes.Error, reason)
	}
	span.End()
}
