package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"
)

// Dialer opens encrypted connections.
type Dialer struct {
	Store *Store
	// Dial opens the underlying connection on which TLS runs.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Protocols lists the ALPN protocols to offer to the server, such as h2.
	Protocols []string
	// Role is the role required in the server's certificate. The default is RoleMember.
	Role string
	// AllowPlaintext enables a fallback to plaintext if the server does not use TLS.
	AllowPlaintext bool
	// AlsoTrusted lists CA or server certificates to trust in addition to the store's CAs.
	AlsoTrusted []*x509.Certificate
}

// HandshakeError means that a server was reached, but the TLS handshake failed.
type HandshakeError struct {
	Addr string
	Err  error
}

func (e *HandshakeError) Error() string {
	return fmt.Sprintf("no encrypted connection to %s: %v", e.Addr, e.Err)
}

// Unwrap returns the cause. It is ErrPlaintext if the server does not encrypt.
func (e *HandshakeError) Unwrap() error { return e.Err }

// DialContext connects to addr. If the server can be reached but not trusted, the error is a
// HandshakeError.
func (d Dialer) DialContext(ctx context.Context, addr string) (net.Conn, error) {
	raw, err := d.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	config := d.Store.ClientForServerRole(cmp.Or(d.Role, RoleMember), host)
	config.NextProtos = d.Protocols
	tracked := &Conn{Conn: raw, store: d.Store}
	if len(d.AlsoTrusted) > 0 {
		// Disable revalidation for this connection, because the store does not know the extra CAs
		// and would close it.
		config.RootCAs, tracked.store = extendPool(config.RootCAs, d.AlsoTrusted), nil
	}
	conn := tls.Client(tracked, config)
	err = tracked.Handshake(config, func() error { return conn.HandshakeContext(ctx) })
	if err == nil {
		return &clientConn{Conn: conn, alerts: WithAlerts(conn), raw: tracked, addr: addr, localCert: d.Store.Certificate()}, nil
	}
	_ = raw.Close()
	switch err = ClassifyHandshakeError(err); {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case d.AllowPlaintext && errors.Is(err, ErrPlaintext):
		return d.Dial(ctx, addr)
	}
	if failed, is := errors.AsType[*tls.CertificateVerificationError](err); is {
		err = untrustedServerError{failed}
	}
	return nil, &HandshakeError{addr, err}
}

// extendPool returns a copy of pool with the given certificates added. A nil pool means the system
// CAs.
func extendPool(pool *x509.CertPool, more []*x509.Certificate) *x509.CertPool {
	if pool == nil {
		pool, _ = x509.SystemCertPool() // nil if the system has none
	}
	pool = cmp.Or(pool, x509.NewCertPool()).Clone()
	for _, cert := range more {
		pool.AddCert(cert)
	}
	return pool
}

// untrustedServerError describes a server certificate that failed the client's verification.
type untrustedServerError struct {
	cause *tls.CertificateVerificationError
}

func (e untrustedServerError) Error() string {
	why := e.cause.Err
	if invalid, is := errors.AsType[x509.CertificateInvalidError](why); is && invalid.Reason == x509.Expired {
		// Replace the default detail. It contains the current time, so each attempt would look like
		// a new error.
		invalid.Detail = fmt.Sprintf("%q is valid from %s to %s", NameOf(invalid.Cert), invalid.Cert.NotBefore.Format(time.RFC3339), invalid.Cert.NotAfter.Format(time.RFC3339))
		why = invalid
	}
	return fmt.Sprintf("it has a %s that can't be accepted: %v", Describe(e.cause.UnverifiedCertificates[0]), why)
}

func (e untrustedServerError) Unwrap() error { return e.cause }

// ClassifyHandshakeError converts a client handshake error to ErrPlaintext if the server appears
// not to use TLS. That is the case if the server sent non-TLS data or closed the connection. Other
// errors are returned unchanged.
func ClassifyHandshakeError(err error) error {
	if _, is := errors.AsType[tls.RecordHeaderError](err); is {
		return fmt.Errorf("%w: the server has no TLS", ErrPlaintext)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return fmt.Errorf("%w: the server closed the connection during the TLS handshake, so it may have no TLS", ErrPlaintext)
	}
	return err
}

// clientConn is the client's side of a TLS connection. Close closes it at once, without a TLS
// close_notify.
type clientConn struct {
	*tls.Conn
	alerts, raw net.Conn
	addr        string
	// localCert is the certificate of the client, or nil.
	localCert *x509.Certificate
}

// Read implements net.Conn.
func (c *clientConn) Read(b []byte) (int, error) {
	n, err := c.alerts.Read(b)
	return n, c.annotateError(err)
}

// Write implements net.Conn.
func (c *clientConn) Write(b []byte) (int, error) {
	n, err := c.alerts.Write(b)
	return n, c.annotateError(err)
}

// ErrNotAllowed means that a server has refused a certificate, probably for its name or its role.
var ErrNotAllowed = errors.New("may not be allowed there")

// annotateError adds context to err if the server rejected the local certificate. TLS alerts carry
// no details, so the returned error describes the certificate and the likely cause.
func (c *clientConn) annotateError(err error) error {
	if err == nil || c.localCert == nil || !IsAlert(err) || !strings.Contains(err.Error(), "certificate") {
		return err
	}
	refusal := fmt.Errorf("it refuses the %s", Describe(c.localCert))
	switch {
	case !strings.HasSuffix(err.Error(), "bad certificate"):
	case !hasUsage(c.localCert, x509.ExtKeyUsageClientAuth):
		refusal = fmt.Errorf("%w, which lacks the extended key usage clientAuth", refusal)
	case RoleOf(c.localCert) == "":
		refusal = fmt.Errorf("%w, which names no role, and whose name %w", refusal, ErrNotAllowed)
	default:
		refusal = fmt.Errorf("%w, whose name or role %w", refusal, ErrNotAllowed)
	}
	return &HandshakeError{c.addr, fmt.Errorf("%w: %w", refusal, err)}
}

// Close closes the connection.
func (c *clientConn) Close() error { return c.raw.Close() }
