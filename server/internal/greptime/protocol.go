package greptime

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

// Prefixes of the full method names.
const (
	nativePrefix = "/metasrv.v1."
	MethodPrefix = "/greptime.v1.meta."
)

// NativeMethod maps a GreptimeDB method name to its metasrv.v1 equivalent. For other names, it
// returns fullMethod and false.
func NativeMethod(fullMethod string) (method string, renamed bool) {
	if name, ok := strings.CutPrefix(fullMethod, MethodPrefix); ok {
		return nativePrefix + name, true
	}
	return fullMethod, false
}

// methodDescriptor returns the protobuf descriptor of method.
func methodDescriptor(method string) (protoreflect.MethodDescriptor, error) {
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

// newResponse returns an empty response message for a method.
func newResponse(method string) (proto.Message, error) {
	d, err := methodDescriptor(method)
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

// NativeMethod implements pipeline.CompatProtocol.
func (*Protocol) NativeMethod(fullMethod string) (string, bool) { return NativeMethod(fullMethod) }

// ErrorResponse returns an empty response for a method, with the error in its header.
func (*Protocol) ErrorResponse(method string, s *status.Status, h *metasrvpb.ResponseHeader) (proto.Message, error) {
	resp, err := newResponse(method)
	if err != nil {
		return nil, err
	}
	h.Error = &metasrvpb.Error{Code: errorCode(s), ErrMsg: s.Message()}
	respond.SetHeader(resp, h)
	return resp, nil
}

// Error codes of the GreptimeDB protocol.
const (
	CodeNoActiveDatanodes = 1
	CodeNotLeader         = 2
)

// errorCode maps s to a GreptimeDB error code. Errors without an equivalent keep their gRPC code.
func errorCode(s *status.Status) int32 {
	for _, d := range s.Details() {
		info, ok := d.(*errdetails.ErrorInfo)
		switch {
		case !ok:
		case info.GetReason() == metasrv.ErrNoLiveDatanode.Reason:
			return CodeNoActiveDatanodes
		case info.GetReason() == metasrv.ErrNotLeader.Reason:
			return CodeNotLeader
		}
	}
	if s.Code() <= codes.Unknown { // the GreptimeDB protocol uses these numbers for other errors
		return int32(codes.Internal)
	}
	return int32(s.Code())
}

// servedMethods lists the RPCs of the GreptimeDB protocol that metasrv serves.
var servedMethods = map[string][]string{
	"Heartbeat": {"Heartbeat", "AskLeader"},
	"Router":    {"Create", "Route", "Delete"},
	"Store":     {"Range", "Put", "BatchGet", "BatchPut", "BatchDelete", "CompareAndPut", "DeleteRange", "MoveValue"},
	"Lock":      {"Lock", "Unlock"},
}

// Router is a Router service that can also create a table in one step, without CommitTable.
type Router interface {
	metasrvpb.RouterServer
	CreatePublic(ctx context.Context, req *metasrvpb.CreateRequest) (*metasrvpb.RouteResponse, error)
}

// Services holds the native services to which GreptimeDB RPCs are delegated.
type Services struct {
	// Heartbeat must accept the handshake of GreptimeDB nodes.
	Heartbeat metasrvpb.HeartbeatServer
	Router    Router
	Catalog   metasrvpb.CatalogServer
	Lock      metasrvpb.LockServer
	Store     metasrvpb.StoreServer
	// Budget is the response memory budget that these services use.
	Budget *respond.MemoryBudget
}

// Register registers the services under their GreptimeDB names.
func (p *Protocol) Register(r grpc.ServiceRegistrar, s Services) {
	r.RegisterService(serviceDesc("Heartbeat", metasrvpb.Heartbeat_ServiceDesc), s.Heartbeat)
	r.RegisterService(serviceDesc("Router", metasrvpb.Router_ServiceDesc), routerService{s.Router, s.Catalog, p.member, s.Budget})
	r.RegisterService(serviceDesc("Lock", metasrvpb.Lock_ServiceDesc), lockService{s.Lock})
	r.RegisterService(serviceDesc("Store", metasrvpb.Store_ServiceDesc), s.Store)
}

// serviceDesc returns a copy of the native service descriptor, renamed for GreptimeDB and
// restricted to servedMethods.
func serviceDesc(name string, native grpc.ServiceDesc) *grpc.ServiceDesc {
	renamed := native
	renamed.ServiceName = strings.Trim(MethodPrefix, "/") + name
	renamed.Methods, renamed.Streams = nil, nil
	known := func(rpc string) bool { return slices.Contains(servedMethods[name], rpc) }
	for _, m := range native.Methods {
		if known(m.MethodName) {
			renamed.Methods = append(renamed.Methods, grpc.MethodDesc{
				MethodName: m.MethodName, Handler: withMethodName(MethodPrefix+name+"/"+m.MethodName, m.Handler),
			})
		}
	}
	for _, stream := range native.Streams {
		if known(stream.StreamName) {
			renamed.Streams = append(renamed.Streams, stream)
		}
	}
	return &renamed
}

// withMethodName wraps handler so that interceptors see fullMethod. A generated handler would
// otherwise pass its hard-coded metasrv.v1 method name.
func withMethodName(fullMethod string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, dec func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		return handler(srv, ctx, dec, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			named := *info
			named.FullMethod = fullMethod
			return interceptor(ctx, req, &named, next)
		})
	}
}
