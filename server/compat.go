package server

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// The early public protocol has the same messages in another package. It reports an error in the
// header of a response whose gRPC status is OK.
const (
	nativePackage = "/metasrv.v1."
	earlyPackage  = "/greptime.v1.meta."
)

// nativeMethod returns the name of a method in metasrv.v1, and whether the caller used the early
// name.
func nativeMethod(fullMethod string) (method string, early bool) {
	if name, ok := strings.CutPrefix(fullMethod, earlyPackage); ok {
		return nativePackage + name, true
	}
	return fullMethod, false
}

// descriptorOf returns the description of a method.
func descriptorOf(method string) (protoreflect.MethodDescriptor, error) {
	service, name, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service + "." + name))
	if err != nil {
		return nil, err
	}
	m, ok := d.(protoreflect.MethodDescriptor)
	if !ok {
		return nil, fmt.Errorf("%s is not a method", method)
	}
	return m, nil
}

// responseOf returns an empty response message for a method.
func responseOf(method string) (proto.Message, error) {
	d, err := descriptorOf(method)
	if err != nil {
		return nil, fmt.Errorf("find the response of %s: %w", method, err)
	}
	output := d.Output().FullName()
	t, err := protoregistry.GlobalTypes.FindMessageByName(output)
	if err != nil {
		return nil, fmt.Errorf("find the response of %s: %w", method, err)
	}
	return t.New().Interface(), nil
}

// refusalInHeader returns an empty response for a method, with the error in its header.
func refusalInHeader(method string, s *status.Status, h *metasrvpb.ResponseHeader) (proto.Message, error) {
	resp, err := responseOf(method)
	if err != nil {
		return nil, err
	}
	h.Error = &metasrvpb.Error{Code: earlyCode(s), ErrMsg: s.Message()}
	respond.SetHeader(resp, h)
	return resp, nil
}

// Error codes of the early public protocol.
const (
	earlyNoActiveDatanodes = 1
	earlyNotLeader         = 2
)

// earlyCode returns the code of an error in the early public protocol. An error without a code in
// that protocol gets its gRPC code.
func earlyCode(s *status.Status) int32 {
	for _, d := range s.Details() {
		info, ok := d.(*errdetails.ErrorInfo)
		switch {
		case !ok:
		case info.GetReason() == metasrv.ErrNoLiveDatanode.Reason:
			return earlyNoActiveDatanodes
		case info.GetReason() == metasrv.ErrNotLeader.Reason:
			return earlyNotLeader
		}
	}
	if s.Code() <= codes.Unknown { // the early protocol uses these numbers for other errors
		return int32(codes.Internal)
	}
	return int32(s.Code())
}

// earlyServices lists the RPCs of the early public protocol that metasrv serves.
var earlyServices = map[string][]string{
	"Heartbeat": {"Heartbeat", "AskLeader"},
	"Router":    {"Create", "Route", "Delete"},
	"Store":     {"Range", "Put", "BatchGet", "BatchPut", "BatchDelete", "CompareAndPut", "DeleteRange", "MoveValue"},
	"Lock":      {"Lock", "Unlock"},
}

// registerEarly registers the services under their names in the early public protocol.
func registerEarly(r grpc.ServiceRegistrar, s *services) {
	r.RegisterService(earlyDesc("Heartbeat", metasrvpb.Heartbeat_ServiceDesc), s.heartbeat.WithHandshake())
	r.RegisterService(earlyDesc("Router", metasrvpb.Router_ServiceDesc), earlyRouter{s.router, s})
	r.RegisterService(earlyDesc("Lock", metasrvpb.Lock_ServiceDesc), earlyLock{s.lock})
	r.RegisterService(earlyDesc("Store", metasrvpb.Store_ServiceDesc), s.store)
}

// earlyDesc returns the description of a service under its early name. It has only the RPCs that
// the early protocol has.
func earlyDesc(name string, native grpc.ServiceDesc) *grpc.ServiceDesc {
	early := native
	early.ServiceName = strings.Trim(earlyPackage, "/") + name
	early.Methods, early.Streams = nil, nil
	known := func(rpc string) bool { return slices.Contains(earlyServices[name], rpc) }
	for _, m := range native.Methods {
		if known(m.MethodName) {
			early.Methods = append(early.Methods, grpc.MethodDesc{
				MethodName: m.MethodName, Handler: calledAs(earlyPackage+name+"/"+m.MethodName, m.Handler),
			})
		}
	}
	for _, stream := range native.Streams {
		if known(stream.StreamName) {
			early.Streams = append(early.Streams, stream)
		}
	}
	return &early
}

// calledAs wraps a generated handler, so that interceptors see the name that the caller used.
// Generated handlers pass their own name.
func calledAs(fullMethod string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		return handler(srv, ctx, dec, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			named := *info
			named.FullMethod = fullMethod
			return interceptor(ctx, req, &named, next)
		})
	}
}
