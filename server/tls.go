package server

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/certs"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/certs/web"
	"github.com/metasrv/metasrv/raftfsm/peernet"
)

// security encrypts the gRPC and the HTTP port of a member. A nil *security leaves them in
// plaintext.
type security struct {
	certs *certs.Store
	// authenticates says that clients need a certificate. allowPlaintext says that they may do
	// without TLS.
	authenticates, allowPlaintext bool
	log                           *slog.Logger
}

func (c *Config) validateTLS() error {
	errs := []error{
		validateFiles("", c.TLS, c.ClientCertAuth),
		validateFiles("peer-", c.PeerTLS, c.PeerClientCertAuth),
		c.validateAllowed(),
	}
	if c.TLS.CRL != "" && c.TLS.TrustedCA == "" {
		errs = append(errs, wrong("client-crl-file", "needs --trusted-ca-file; without it, clients have no certificates"))
	}
	if c.AllowPlaintext && c.TLS.IsZero() && c.PeerTLS.IsZero() {
		errs = append(errs, wrong("allow-plaintext", "needs --cert-file or --peer-cert-file; without them, all connections are plaintext"))
	}
	return errors.Join(errs...)
}

// validateAllowed checks the names that the certificates of other members need.
func (c *Config) validateAllowed() error {
	var errs []error
	check := func(flag string, names []string) {
		if len(names) > 0 && c.PeerTLS.TrustedCA == "" {
			errs = append(errs, wrong(flag, "needs --peer-trusted-ca-file; without it, other members have no certificates"))
		}
		if slices.Contains(names, "") {
			errs = append(errs, wrong(flag, "has an empty name"))
		}
	}
	check("peer-cert-allowed-cn", c.PeerAllowed.CommonNames)
	check("peer-cert-allowed-uri", c.PeerAllowed.URIs)
	for _, name := range c.PeerAllowed.URIs {
		if u, err := url.Parse(name); name != "" && (err != nil || u.Scheme == "" || strings.Contains(name, "*")) {
			errs = append(errs, wrong("peer-cert-allowed-uri", "%q is not a whole URI, such as spiffe://example.org/ns/db/sa/metasrv", name))
		}
	}
	return errors.Join(errs...)
}

// validateFiles checks the files of one port. prefix is the beginning of its flags.
func validateFiles(prefix string, f certs.Files, authenticates bool) error {
	var errs []error
	if f.Cert == "" && (f.Key != "" || f.TrustedCA != "" || authenticates) {
		errs = append(errs, wrong(prefix+"cert-file", "is needed for TLS; name the certificate of this member"))
	}
	if f.Key == "" && f.Cert != "" {
		errs = append(errs, wrong(prefix+"key-file", "is needed beside --%scert-file", prefix))
	}
	if f.TrustedCA == "" && authenticates {
		errs = append(errs, wrong(prefix+"trusted-ca-file", "is needed beside --%sclient-cert-auth; name the CA that signs the certificates", prefix))
	}
	return errors.Join(errs...)
}

// authenticates reports whether a port with these files serves only owners of a certificate.
func (c *Config) authenticates(f certs.Files) bool {
	return f.Cert != "" && f.TrustedCA != "" && !c.AllowPlaintext
}

// checkCertificate returns an error if clients and other members would refuse a member with this
// certificate.
func (c *Config) checkCertificate(cert *x509.Certificate) error {
	err := certs.CheckRole(cert, certs.RoleMember)
	if err == nil && !certs.ForServers(cert) {
		err = fmt.Errorf("the certificate of %q is for clients only", cert.Subject.CommonName)
	}
	if err != nil {
		return fmt.Errorf("%w; create one for this member: metactl cert create-member %s --host HOSTS", err, cmp.Or(c.NodeID, "ID"))
	}
	return nil
}

// openTLS reads the certificates for clients. It returns nil if there are none.
func (c *Config) openTLS() (*security, error) {
	if c.TLS.IsZero() {
		return nil, nil
	}
	store, err := certs.OpenChecked(c.TLS, c.checkCertificate, c.Logger)
	if err != nil {
		return nil, wrong("cert-file", "%v", err)
	}
	return &security{certs: store, authenticates: c.authenticates(c.TLS), allowPlaintext: c.AllowPlaintext, log: c.Logger}, nil
}

// peerNetwork returns the network of the members. If PeerTLS is set, it encrypts the connections of
// plain.
func (c *Config) peerNetwork(plain peernet.Network) (peernet.Network, error) {
	if c.PeerTLS.IsZero() {
		return plain, nil
	}
	store, err := certs.OpenChecked(c.PeerTLS, c.checkCertificate, c.Logger)
	if err != nil {
		return nil, wrong("peer-cert-file", "%v", err)
	}
	encrypted := &peernet.TLS{Network: plain, Certs: store, AllowPlaintext: c.AllowPlaintext, Logger: c.Logger}
	encrypted.Allow(c.PeerAllowed)
	return encrypted, nil
}

// grpcOptions returns the options of the gRPC server.
func (s *security) grpcOptions() []grpc.ServerOption {
	if s == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(rpc.Server(s.certs, s.allowPlaintext, s.log))}
}

// serveHTTP serves on l until the server is closed. Clients may have no certificate, because
// Kubernetes sends none with health checks.
func (s *security) serveHTTP(server *http.Server, l net.Listener) error {
	if s == nil {
		return server.Serve(l)
	}
	server.ErrorLog = slog.NewLogLogger(s.log.Handler(), slog.LevelDebug)
	if s.allowPlaintext {
		return web.ServeEither(server, l, s.certs)
	}
	if s.authenticates {
		server.Handler = web.NeedCertificate(server.Handler, func(path string) bool { return auth.Open("GET " + path) })
	}
	return web.Serve(server, l, s.certs)
}

// serveProfiler serves on a loopback address until the server is closed. Callers may encrypt, so
// that they can show a certificate.
func (s *security) serveProfiler(server *http.Server, l net.Listener) error {
	if s == nil {
		return server.Serve(l)
	}
	return web.ServeEither(server, l, s.certs)
}

// dialMember returns the target and the options to connect to the gRPC port of another member.
// trusted returns further certificates to trust for that member.
func (s *security) dialMember(addr string, trusted func(context.Context) []*x509.Certificate) (target string, options []grpc.DialOption) {
	options = []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())}
	if s == nil {
		return "passthrough:///" + addr, options // resolves a name at each dial
	}
	// The dialer encrypts. Unlike the credentials of gRPC, it can also do without, for members that
	// have no TLS yet.
	return "passthrough:///" + addr, append(options, grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
		d := certs.Dialer{Store: s.certs, Protocols: []string{"h2"}, AllowPlaintext: s.allowPlaintext, Dial: peernet.TCP{}.Dial, AlsoTrusted: trusted(ctx)}
		return d.DialContext(ctx, addr)
	}))
}
