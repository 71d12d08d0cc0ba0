package access

import (
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/certs/web"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// TLS encrypts the gRPC and the HTTP port of a member. A nil *TLS leaves them in
// plaintext.
type TLS struct {
	Certs *certs.Store
	// ClientCertAuth says that clients need a certificate. AllowPlaintext says that they may do
	// without TLS.
	ClientCertAuth, AllowPlaintext bool
	Log                            *slog.Logger
}

// GRPCOptions returns the options of the gRPC server.
func (t *TLS) GRPCOptions() []grpc.ServerOption {
	if t == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(rpc.Server(t.Certs, t.AllowPlaintext, t.Log))}
}

// Serve serves on l until the server is closed. Clients may have no certificate, because
// Kubernetes sends none with health checks.
func (t *TLS) Serve(server *http.Server, l net.Listener) error {
	if t == nil {
		return server.Serve(l)
	}
	server.ErrorLog = slog.NewLogLogger(t.Log.Handler(), slog.LevelDebug)
	if t.AllowPlaintext {
		return web.ServeEither(server, l, t.Certs)
	}
	if t.ClientCertAuth {
		server.Handler = web.NeedCertificate(server.Handler, func(path string) bool { return auth.Open("GET " + path) })
	}
	return web.Serve(server, l, t.Certs)
}

// ServeProfiler serves on a loopback address until the server is closed. Callers may encrypt, so
// that they can show a certificate.
func (t *TLS) ServeProfiler(server *http.Server, l net.Listener) error {
	if t == nil {
		return server.Serve(l)
	}
	return web.ServeEither(server, l, t.Certs)
}

// DialMember returns the target and the options to connect to the gRPC port of another member.
// trusted returns further certificates to trust for that member.
func (t *TLS) DialMember(addr string, trusted func(context.Context) []*x509.Certificate) (target string, options []grpc.DialOption) {
	options = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if t == nil {
		return "passthrough:///" + addr, options // resolves a name at each dial
	}
	// The dialer encrypts. Unlike the credentials of gRPC, it can also do without, for members that
	// have no TLS yet.
	return "passthrough:///" + addr, append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		d := certs.Dialer{Store: t.Certs, Protocols: []string{"h2"}, AllowPlaintext: t.AllowPlaintext, Dial: peernet.TCP{}.Dial, AlsoTrusted: trusted(ctx)}
		return d.DialContext(ctx, addr)
	}))
}
