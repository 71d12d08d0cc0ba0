package pipeline

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/reach"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// Member is the subset of member.Member that the pipeline uses.
type Member interface {
	AdmitWrite(h *metasrvpb.RequestHeader) error
	CheckClusterID(h *metasrvpb.RequestHeader) error
	FillHeader(h *metasrvpb.ResponseHeader)
	Go(f func())
	Log() *slog.Logger
	NotLeaderError() error
	RemoteLeader() *metasrvpb.Member
	Reachability() *reach.Tracker
	RequireLeader() error
	Shutdown() *member.Shutdown
}

// Authorizer authenticates and authorizes callers. See access.Authorizer.
type Authorizer interface {
	WithCallInfo(ctx context.Context, method string) context.Context
	Authorize(ctx context.Context, method string, credential access.Credential) (auth.Caller, error)
	ServeStream(srv any, ss grpc.ServerStream, method string, handler grpc.StreamHandler) error
}

// Auditor records calls in the audit trail. See access.Auditor.
type Auditor interface {
	Record(ctx context.Context, method string, caller auth.Caller, req any, err error)
}

// CompatProtocol adapts a compatibility API, such as GreptimeDB's, on the gRPC port. Each of its
// methods inherits the roles, limits and audit policy of a native method.
type CompatProtocol interface {
	// NativeMethod maps fullMethod to its metasrv.v1 equivalent. It returns false if fullMethod is
	// not part of this protocol.
	NativeMethod(fullMethod string) (string, bool)
	// Forward proxies a unary request to the leader after this member rejected it with
	// ErrNotLeader.
	Forward(ctx context.Context, fullMethod string, req proto.Message, refusal error) (proto.Message, error)
	// ErrorResponse encodes the error status s as a response message of this protocol.
	ErrorResponse(method string, s *status.Status, h *metasrvpb.ResponseHeader) (proto.Message, error)
}

// Pipeline provides the unary and stream interceptors of the gRPC server.
type Pipeline struct {
	Member     Member
	Authorizer Authorizer
	Auditor    Auditor
	Limiter    *admit.Limiter
	Budget     *respond.MemoryBudget
	Codec      encoding.CodecV2
	Metrics    *Metrics
	Protocols  []CompatProtocol
	// ResolveTicket replaces the caller of a relayed call with its HTTP client. See relay.Tickets.
	ResolveTicket func(context.Context) (context.Context, error)
	// OnClusterMismatch is called with each heartbeat that CheckClusterID refuses.
	OnClusterMismatch func(*metasrvpb.HeartbeatRequest)
}

// streamWorkers is the size of gRPC's worker pool. Reusing goroutines avoids growing a new stack
// for each request.
const streamWorkers = 256

// NewServer returns a gRPC server whose calls pass through the pipeline. Services with unary
// methods must be registered inside the register callback.
func (p *Pipeline) NewServer(register func(grpc.ServiceRegistrar), options ...grpc.ServerOption) *grpc.Server {
	server := grpc.NewServer(append([]grpc.ServerOption{
		grpc.UnaryInterceptor(p.interceptUnary),
		grpc.StreamInterceptor(p.interceptStream),
		grpc.ForceServerCodecV2(p.Codec),
		grpc.MaxRecvMsgSize(metasrv.MaxRequestBytes),
		grpc.StaticStreamWindowSize(admit.StreamWindowBytes),
		grpc.StaticConnWindowSize(connWindowBytes),
		grpc.MaxSendMsgSize(respond.MaxMessageBytes),
		grpc.NumStreamWorkers(streamWorkers),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: 5 * time.Second, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: 30 * time.Second, Timeout: admit.ClientAckTimeout}),
		grpc.WaitForHandlers(true),
	}, options...)...)
	register(&unaryReceiver{ServiceRegistrar: server, Pipeline: p})
	return server
}

// resolveMethod maps fullMethod to its native method name and its compatibility protocol. The
// protocol is nil for metasrv.v1 and for gRPC's built-in services.
func (p *Pipeline) resolveMethod(fullMethod string) (string, CompatProtocol) {
	for _, protocol := range p.Protocols {
		if method, ok := protocol.NativeMethod(fullMethod); ok {
			return method, protocol
		}
	}
	return fullMethod, nil
}
