package nodetls

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
)

// admin is the role of an operator.
const admin = "admin"

// allowedRoles lists the certificate roles that may call a datanode. Other metasrv roles must not
// have access to user data.
var allowedRoles = []string{Frontend, Datanode, admin}

// Server configures the gRPC server of a datanode. It serves frontends, datanodes and admins.
type Server struct {
	// Store has the certificate of the datanode, and the CA of its callers.
	Store *certs.Store
	// AllowPlaintext lets callers without TLS call all methods, while a cluster is switched to TLS.
	AllowPlaintext bool
	// PeerServices has the full names of the gRPC services that only datanodes may call.
	PeerServices []string
	// AdminServices has the full names of the gRPC services that only admins may call.
	AdminServices []string
	// Logger gets refused connections. The default is slog.Default().
	Logger *slog.Logger
}

// Options returns the credentials, and the interceptors that check the role of each caller.
func (s Server) Options() []grpc.ServerOption {
	return []grpc.ServerOption{
		grpc.Creds(rpc.Server(s.Store, s.AllowPlaintext, cmp.Or(s.Logger, slog.Default()))),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, request any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := s.authorize(ctx, info.FullMethod); err != nil {
				return nil, err
			}
			return next(ctx, request)
		}),
		grpc.ChainStreamInterceptor(func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := s.authorize(stream.Context(), info.FullMethod); err != nil {
				return err
			}
			return next(service, stream)
		}),
	}
}

// authorize returns an error unless the role in the caller's certificate may call the method. It
// admits plaintext callers, which can only connect if AllowPlaintext is set.
func (s Server) authorize(ctx context.Context, method string) error {
	p, _ := peer.FromContext(ctx)
	info, encrypted := p.AuthInfo.(credentials.TLSInfo)
	if !encrypted {
		return nil
	}
	if len(info.State.VerifiedChains) == 0 {
		return status.Error(codes.Unauthenticated, "this datanode has no CA to verify its callers")
	}
	cert := info.State.VerifiedChains[0][0]
	role := certs.RoleOf(cert)
	service, _, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	if role != Datanode && slices.Contains(s.PeerServices, service) {
		return status.Errorf(codes.PermissionDenied, "only datanodes may call %s: %v", service, certs.CheckRole(cert, Datanode))
	}
	if role != admin && slices.Contains(s.AdminServices, service) {
		return status.Errorf(codes.PermissionDenied, "only admins may call %s: %v", service, certs.CheckRole(cert, admin))
	}
	if slices.Contains(allowedRoles, role) {
		return nil
	}
	need := strings.Join(allowedRoles, ", ")
	if role == "" {
		return status.Errorf(codes.PermissionDenied, "the certificate of %q names no role; callers of a datanode need one of the roles %s",
			cert.Subject.CommonName, need)
	}
	return status.Errorf(codes.PermissionDenied, "%s (%s) may not call a datanode, which needs one of the roles %s", cert.Subject.CommonName, role, need)
}
