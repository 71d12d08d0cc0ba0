// Package rpcspec describes how each RPC is handled: which members serve it, which roles may call
// it, and how it is audited, retried and limited.
//
// It reads this once from each method's "spec" option, which proto/metasrv/v1/method_spec.proto
// documents. The server, package auth and the client enforce the specs.
package rpcspec

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// IdleTimeoutKey is the gRPC metadata with the milliseconds for which a caller waits without
// progress. Unlike a deadline, it lets a large request take as long as its bytes flow.
const IdleTimeoutKey = "metasrv-idle-timeout-ms"

// Spec holds the routing, authorization, audit and retry policy of an RPC or HTTP path. The zero
// Spec denies all callers.
type Spec struct {
	// Native is true for the RPCs of metasrv.v1.
	Native bool
	// Public is true if callers need no credentials. No RPC of metasrv.v1 is public.
	Public bool
	// Descriptor is nil unless the method is a valid RPC of metasrv.v1.
	Descriptor protoreflect.MethodDescriptor
	// Routes are the RPC's routes in the HTTP API.
	Routes []Route

	ServedBy    metasrvpb.MethodSpec_ServedBy
	Roles       metasrvpb.MethodSpec_Roles
	Audit       metasrvpb.MethodSpec_Audit
	Retry       metasrvpb.MethodSpec_Retry
	Limits      metasrvpb.MethodSpec_Limits
	AuditObject AuditTemplate

	// ServerSpan is true if a member creates a trace span for each call.
	ServerSpan bool
	// NoClientSpan is true if the client creates no trace span for a call.
	NoClientSpan bool

	// Err is set if the RPC's "spec" option is invalid. Members deny all calls of such an RPC.
	Err error
}

// IsWrite reports whether the RPC is a unary leader-only call, which followers redirect without
// running its handler.
func (s *Spec) IsWrite() bool { return s.ServedBy == metasrvpb.MethodSpec_SERVED_BY_LEADER }

// IsHeartbeat reports whether the RPC is the heartbeat stream.
func (s *Spec) IsHeartbeat() bool { return s.ServedBy == metasrvpb.MethodSpec_SERVED_BY_LEADER_STREAM }

// IsLeaderRead reports whether the RPC reads data that only the metasrv leader has.
func (s *Spec) IsLeaderRead() bool { return s.ServedBy == metasrvpb.MethodSpec_SERVED_BY_LEADER_READ }

// IsExemptFromLimits reports whether no admission limit applies to the RPC.
func (s *Spec) IsExemptFromLimits() bool { return s.Limits == metasrvpb.MethodSpec_LIMITS_EXEMPT }

// IsDiagnostic reports whether the RPC is served even on connections that exceed the connection
// limit.
func (s *Spec) IsDiagnostic() bool { return s.Limits == metasrvpb.MethodSpec_LIMITS_DIAGNOSTIC }

// IsBlocking reports whether a request may wait for minutes.
func (s *Spec) IsBlocking() bool { return s.Limits == metasrvpb.MethodSpec_LIMITS_BLOCKING }

// Of returns the spec of a method, such as "/metasrv.v1.Store/Put" or "GET /metrics". An unknown
// method has the zero Spec. The caller must not change the result.
func Of(method string) *Spec {
	if s, ok := specs()[method]; ok {
		return s
	}
	return &unknownSpec
}

// Methods returns the sorted names of all RPCs and HTTP paths.
func Methods() []string { return slices.Sorted(maps.Keys(specs())) }

var unknownSpec Spec

var specs = sync.OnceValue(func() map[string]*Spec {
	all := externalSpecs()
	// Collect the services first: decoding an option locks the registry, which is already locked
	// during iteration.
	var services []protoreflect.ServiceDescriptor
	protoregistry.GlobalFiles.RangeFilesByPackage("metasrv.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			services = append(services, f.Services().Get(i))
		}
		return true
	})
	for _, service := range services {
		for i := range service.Methods().Len() {
			m := service.Methods().Get(i)
			option, _ := proto.GetExtension(m.Options(), metasrvpb.E_Spec).(*metasrvpb.MethodSpec)
			all["/"+string(service.FullName())+"/"+string(m.Name())] = newSpec(m, option)
		}
	}
	return all
})

// externalSpecs returns the specs of the methods that metasrv's .proto files don't declare.
func externalSpecs() map[string]*Spec {
	const denied = metasrvpb.MethodSpec_AUDIT_DENIED
	// Health checks are public, because supervisors and load balancers have no token.
	health := &Spec{Public: true, Audit: denied, Limits: metasrvpb.MethodSpec_LIMITS_EXEMPT}
	read := &Spec{Roles: metasrvpb.MethodSpec_ROLES_READERS, Audit: denied}
	return map[string]*Spec{
		"/grpc.health.v1.Health/Check": health,
		"/grpc.health.v1.Health/List":  health,
		"/grpc.health.v1.Health/Watch": health,

		"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo":      read,
		"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo": read,

		"GET /livez":        {Public: true, Audit: denied},
		"GET /readyz":       {Public: true, Audit: denied},
		"GET /metrics":      read,
		"GET /v1/health":    read,
		"GET /debug/pprof/": {Roles: metasrvpb.MethodSpec_ROLES_OPERATORS, Audit: metasrvpb.MethodSpec_AUDIT_ALWAYS},
	}
}

// newSpec builds the Spec of m from its "spec" option o, which may be nil.
func newSpec(m protoreflect.MethodDescriptor, o *metasrvpb.MethodSpec) *Spec {
	stream := m.IsStreamingClient() || m.IsStreamingServer()
	object, err := parseTemplate(o.GetAuditObject(), m.Input())
	switch {
	case o.GetServedBy() == 0 || o.GetRoles() == 0 || o.GetAudit() == 0 || o.GetRetry() == 0:
		err = errors.New("the option (spec) must set served_by, roles, audit and retry")
	case stream != (o.GetRetry() == metasrvpb.MethodSpec_RETRY_STREAM):
		err = errors.New("streams, and only streams, must have RETRY_STREAM")
	}
	if err != nil {
		return &Spec{Native: true, Err: err}
	}
	return &Spec{
		Native: true, ServedBy: o.GetServedBy(), Roles: o.GetRoles(), Audit: o.GetAudit(), Retry: o.GetRetry(),
		Limits: o.GetLimits(), AuditObject: object, Descriptor: m, Routes: RoutesOf(o),
		// Create no spans for streams: a span is exported only when it ends, and streams can last
		// for days.
		ServerSpan: !stream && !o.GetNoServerSpan(), NoClientSpan: o.GetNoClientSpan(),
	}
}
