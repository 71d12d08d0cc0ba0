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
)

// TLS is the TLS setup of a member's gRPC and HTTP ports. A nil *TLS means plaintext.
type TLS struct {
	Certs *certs.Store
	// ClientCertAuth makes client certificates mandatory. AllowPlaintext also accepts clients
	// without TLS.
	ClientCertAuth, AllowPlaintext bool
	Log                            *slog.Logger
}

// GRPCOptions returns the gRPC server options that enable TLS, or nil if t is nil.
func (t *TLS) GRPCOptions() []grpc.ServerOption {
	if t == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(rpc.Server(t.Certs, t.AllowPlaintext, t.Log))}
}

// Serve runs server on l until it is closed. Health checks need no client certificate, because
// Kubernetes probes send none.
func (t *TLS) Serve(server *http.Server, l net.Listener) error {
	if t == nil {
		return server.Serve(l)
	}
	server.ErrorLog = slog.NewLogLogger(t.Log.Handler(), slog.LevelDebug)
	if t.AllowPlaintext {
		return web.ServeTLSOrPlaintext(server, l, t.Certs)
	}
	if t.ClientCertAuth {
		server.Handler = web.NeedCertificate(server.Handler, func(path string) bool { return auth.IsPublicMethod("GET " + path) })
	}
	return web.Serve(server, l, t.Certs)
}

// ServeProfiler runs the pprof server on the loopback listener l until it is closed. TLS is
// optional, and lets callers authenticate with a certificate.
func (t *TLS) ServeProfiler(server *http.Server, l net.Listener) error {
	if t == nil {
		return server.Serve(l)
	}
	return web.ServeTLSOrPlaintext(server, l, t.Certs)
}

// MemberDialOptions returns the gRPC target and dial options for the member at addr. The
// extraTrusted callback returns certificates to trust in addition to the configured CAs.
func (t *TLS) MemberDialOptions(
	addr string, dial func(context.Context, string) (net.Conn, error), extraTrusted func(context.Context) []*x509.Certificate,
) (target string, options []grpc.DialOption) {
	options = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if t == nil {
		return "passthrough:///" + addr, append(options, grpc.WithContextDialer(dial)) // resolves a name at each dial
	}
	// Do TLS in the dialer, because gRPC credentials can't fall back to plaintext for members that
	// have no TLS yet.
	return "passthrough:///" + addr, append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		d := certs.Dialer{Store: t.Certs, Protocols: []string{"h2"}, AllowPlaintext: t.AllowPlaintext, Dial: dial, AlsoTrusted: extraTrusted(ctx)}
		return d.DialContext(ctx, addr)
	}))
}
