package security

import (
	"context"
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

// allowedRoles lists the certificate roles that may call a datanode. Other metasrv roles must not
// have access to user data.
var allowedRoles = []string{Frontend, Datanode, "admin"}

// ServerOptions returns the options for the gRPC server of a datanode.
func (n *Node) ServerOptions() []grpc.ServerOption {
	if !n.servesTLS() {
		return nil
	}
	return []grpc.ServerOption{
		grpc.Creds(rpc.Server(n.nodeCerts, n.config.AllowPlaintext, n.config.Logger)),
		grpc.ChainUnaryInterceptor(func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
			if err := authorize(ctx); err != nil {
				return nil, err
			}
			return next(ctx, request)
		}),
		grpc.ChainStreamInterceptor(func(service any, stream grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
			if err := authorize(stream.Context()); err != nil {
				return err
			}
			return next(service, stream)
		}),
	}
}

// authorize returns an error unless the role in the caller's certificate is in allowedRoles. It
// admits plaintext callers, which can only connect if AllowPlaintext is set.
func authorize(ctx context.Context) error {
	p, _ := peer.FromContext(ctx)
	info, encrypted := p.AuthInfo.(credentials.TLSInfo)
	if !encrypted {
		return nil
	}
	cert := info.State.VerifiedChains[0][0]
	role := certs.RoleOf(cert)
	if slices.Contains(allowedRoles, role) {
		return nil
	}
	need := strings.Join(allowedRoles, ", ")
	if role == "" {
		return status.Errorf(codes.PermissionDenied, "the certificate of %q names no role; callers of a datanode need one of the roles %s", cert.Subject.CommonName, need)
	}
	return status.Errorf(codes.PermissionDenied, "%s (%s) may not call a datanode, which needs one of the roles %s", cert.Subject.CommonName, role, need)
}
