package server

import (
	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/stats"

	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/server/internal/greptime"
)

// serverTracingOptions returns the gRPC options that trace incoming requests, or nil without a
// TracerProvider.
func (c *Config) serverTracingOptions() []grpc.ServerOption {
	if c.TracerProvider == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.StatsHandler(otelgrpc.NewServerHandler(c.spanOptions()...))}
}

// clientTracingOptions returns the gRPC options that trace requests to other members, or nil
// without a TracerProvider.
func (c *Config) clientTracingOptions() []grpc.DialOption {
	if c.TracerProvider == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithStatsHandler(otelgrpc.NewClientHandler(c.spanOptions()...))}
}

func (c *Config) spanOptions() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(c.TracerProvider),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithFilter(isTraced),
		// Declare all status codes as non-errors, so that otelgrpc doesn't export error messages,
		// which may contain user data. Package pipeline records only the error's reason.
		otelgrpc.WithNonErrorCodes(allCodes()...),
	}
}

func allCodes() (all []codes.Code) {
	for c := codes.OK; c <= codes.Unauthenticated; c++ {
		all = append(all, c)
	}
	return all
}

// isTraced reports whether an RPC is traced. Streams are not, because they last for days and a span
// is exported only at its end. Lease and lock renewals are not traced either, because they are too
// frequent.
func isTraced(info *stats.RPCTagInfo) bool {
	method, _ := greptime.NativeMethod(info.FullMethodName)
	return rpcspec.Of(method).ServerSpan
}
