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

// tracer creates the spans of all clients. They are recorded if the process has set a tracer
// provider, before or after this package was loaded. gRPC's own hooks for spans would slow down
// every call, also without a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/client")

// noSpan does nothing.
var noSpan = trace.SpanFromContext(context.Background())

// traceCall begins the span of a call, which has all attempts of the call below it. The renewals of
// a Holder run in the background, and get no span.
func traceCall(ctx context.Context, method string) (context.Context, trace.Span) {
	if rpcspec.Of(method).NoClientSpan {
		return ctx, noSpan
	}
	ctx, span := tracer.Start(ctx, "metasrv call")
	if span.IsRecording() {
		name := strings.TrimPrefix(method, "/")
		span.SetName("call " + name)
		span.SetAttributes(semconv.RPCMethod(name))
	}
	return ctx, span
}

// traceAttempt begins the span of a request to one member, and adds it to the metadata that the
// member gets. A request that belongs to no trace gets no span.
func traceAttempt(ctx context.Context, method, addr string) (context.Context, trace.Span) {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, noSpan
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

// endSpan ends a span. If err is not nil, the span gets the name of the error, but not its message,
// which may contain names and keys.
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
