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

// serverTracing returns the options that create a span for each request. Without a TracerProvider,
// it returns none.
func (c *Config) serverTracing() []grpc.ServerOption {
	if c.TracerProvider == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.StatsHandler(otelgrpc.NewServerHandler(c.spanOptions()...))}
}

// clientTracing returns the options that create a span for each request to another member. Without
// a TracerProvider, it returns none.
func (c *Config) clientTracing() []grpc.DialOption {
	if c.TracerProvider == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithStatsHandler(otelgrpc.NewClientHandler(c.spanOptions()...))}
}

func (c *Config) spanOptions() []otelgrpc.Option {
	return []otelgrpc.Option{
		otelgrpc.WithTracerProvider(c.TracerProvider),
		otelgrpc.WithPropagators(propagation.TraceContext{}),
		otelgrpc.WithFilter(hasSpan),
		// otelgrpc would copy the messages of errors, which may contain names and keys of clients.
		// Package pipeline adds only the reason of an error.
		otelgrpc.WithNonErrorCodes(allCodes()...),
	}
}

func allCodes() (all []codes.Code) {
	for c := codes.OK; c <= codes.Unauthenticated; c++ {
		all = append(all, c)
	}
	return all
}

// hasSpan reports whether a request gets a span. Streams get none: heartbeats and watches last for
// days, and a span is only sent when it ends. The renewals of nodes and of holders of locks get
// none either, because there are so many.
func hasSpan(info *stats.RPCTagInfo) bool {
	method, _ := greptime.NativeMethod(info.FullMethodName)
	return rpcspec.Of(method).ServerSpan
}
