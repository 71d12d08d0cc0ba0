// Package spans provides gRPC interceptors that propagate traces from frontends to datanodes. It
// creates no spans for untraced requests.
package spans

import (
	"context"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// tracer creates the RPC spans. It is a no-op unless a global tracer provider is set.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/internal/spans")

// DialOptions returns the tracing interceptors for datanode clients. Unary RPCs get a client span;
// streaming RPCs only propagate the trace context.
func DialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithChainUnaryInterceptor(traceUnaryClient), grpc.WithChainStreamInterceptor(traceStreamClient)}
}

// ServerOptions returns the tracing interceptors for a datanode's gRPC server.
func ServerOptions() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.ChainUnaryInterceptor(traceUnaryServer), grpc.ChainStreamInterceptor(traceStreamServer)}
}

// MarkFailed marks span as failed. reason must be an error code or name, not an error message,
// which may contain user data.
func MarkFailed(span trace.Span, reason string) {
	span.SetAttributes(semconv.ErrorTypeKey.String(reason))
	span.SetStatus(codes.Error, reason)
}

func traceUnaryClient(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if !isTraced(ctx) {
		return invoke(ctx, method, request, reply, conn, options...)
	}
	ctx, span := startSpan(ctx, method, trace.SpanKindClient)
	span.SetAttributes(semconv.ServerAddress(strings.TrimPrefix(conn.Target(), "passthrough:///")))
	err := invoke(injectTraceContext(ctx), method, request, reply, conn, options...)
	endSpan(span, err)
	return err
}

func traceStreamClient(
	ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	if isTraced(ctx) {
		ctx = injectTraceContext(ctx)
	}
	return open(ctx, desc, conn, method, options...)
}

func traceUnaryServer(ctx context.Context, request any, info *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	ctx = extractTraceContext(ctx)
	if !isTraced(ctx) {
		return handle(ctx, request)
	}
	ctx, span := startSpan(ctx, info.FullMethod, trace.SpanKindServer)
	resp, err := handle(ctx, request)
	endSpan(span, err)
	return resp, err
}

func traceStreamServer(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx := extractTraceContext(stream.Context())
	if !isTraced(ctx) {
		return handle(service, stream)
	}
	ctx, span := startSpan(ctx, info.FullMethod, trace.SpanKindServer)
	err := handle(service, &tracedStream{stream, ctx})
	endSpan(span, err)
	return err
}

// tracedStream is a stream whose context has a span.
type tracedStream struct {
	grpc.ServerStream
	ctx context.Context
}

// Context implements grpc.ServerStream.
func (s *tracedStream) Context() context.Context { return s.ctx }

func isTraced(ctx context.Context) bool { return trace.SpanContextFromContext(ctx).IsValid() }

// injectTraceContext injects ctx's trace context into the outgoing gRPC metadata.
func injectTraceContext(ctx context.Context) context.Context {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	for key, value := range carrier {
		ctx = metadata.AppendToOutgoingContext(ctx, key, value)
	}
	return ctx
}

// extractTraceContext extracts the caller's trace context from the incoming gRPC metadata.
func extractTraceContext(ctx context.Context) context.Context {
	carrier := propagation.MapCarrier{}
	for _, key := range (propagation.TraceContext{}).Fields() {
		if values := metadata.ValueFromIncomingContext(ctx, key); len(values) > 0 {
			carrier[key] = values[0]
		}
	}
	return propagation.TraceContext{}.Extract(ctx, carrier)
}

func startSpan(ctx context.Context, method string, kind trace.SpanKind) (context.Context, trace.Span) {
	name := strings.TrimPrefix(method, "/")
	return tracer.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(semconv.RPCSystemNameGRPC, semconv.RPCMethod(name)))
}

func endSpan(span trace.Span, err error) {
	if err != nil && span.IsRecording() {
		st := status.Convert(err)
		reason := st.Code().String()
		for _, d := range st.Details() {
			if info, ok := d.(*errdetails.ErrorInfo); ok {
				reason = info.GetReason()
			}
		}
		MarkFailed(span, reason)
	}
	span.End()
}
