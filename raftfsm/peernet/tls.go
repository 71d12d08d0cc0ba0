package peernet

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/certs"
	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// TLS is a Network whose connections are encrypted.
type TLS struct {
	// Network is the underlying unencrypted network.
	Network
	Certs *certs.Store
	// AllowPlaintext permits unencrypted connections from and to members without TLS. It is for a
	// rolling migration to TLS.
	AllowPlaintext bool
	Logger         *slog.Logger

	memberAddrs atomic.Pointer[func(context.Context) []string]
	allowlist   atomic.Pointer[CertAllowlist]

	// lastLogged is when a refused connection was last logged, in Unix nanoseconds.
	lastLogged atomic.Int64
}

// SetMemberAddrs sets the callback that returns the other members' raft addresses. An incoming
// certificate without a role is accepted if the server at one of these addresses presents the same
// certificate.
func (t *TLS) SetMemberAddrs(addrs func(context.Context) []string) { t.memberAddrs.Store(&addrs) }

// Listen accepts connections of other members. The handshake happens when a connection is first
// read.
func (t *TLS) Listen(addr string) (net.Listener, error) {
	l, err := t.Network.Listen(addr)
	if err != nil {
		return nil, err
	}
	refuse := t.rejectPlaintext
	if t.AllowPlaintext {
		refuse = nil
	}
	return certs.Listener{Listener: l, Config: t.config, Refuse: refuse, Store: t.Certs}, nil
}

// Dial connects to the raft address of a member.
func (t *TLS) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.dialEncrypted(ctx, addr)
	if errors.Is(err, certs.ErrPlaintext) {
		if probe(ctx, t.Network, addr) != nil {
			return nil, fmt.Errorf("%w; %w", err, errNoMemberAtAddr)
		}
		return nil, fmt.Errorf("%w. Start that member with --peer-cert-file, or meanwhile this one with --allow-plaintext", err)
	}
	return conn, err
}

// errNoMemberAtAddr means that both a TLS handshake and a plaintext probe have failed. So the cause
// need not be TLS: the member may be down behind a proxy that closes connections.
var errNoMemberAtAddr = errors.New("no member answers there without TLS either")

// probeTimeout is the timeout for checking whether a member responds at an address.
const probeTimeout = 2 * time.Second

// probe checks whether a member responds at addr, by sending a HistoryRequest on a new connection.
func probe(ctx context.Context, network Network, addr string) error {
	c := NewClient(func(ctx context.Context, addr string) (net.Conn, error) { return DialPeer(ctx, network, addr) }, probeTimeout)
	defer c.Close()
	_, err := c.Call(ctx, addr, &peerpb.Request{Request: &peerpb.Request_History{History: &peerpb.HistoryRequest{}}})
	return err
}

// Probe opens a new connection to addr and returns the error if it fails because of TLS. Otherwise
// it returns nil.
func (t *TLS) Probe(ctx context.Context, addr string) error {
	if err := probe(ctx, t, addr); isDefiniteTLSError(err) {
		return err
	}
	return nil
}

// isDefiniteTLSError reports whether err is certainly a TLS problem. Unlike IsTLSError, it excludes
// failures where the member may just be down.
func isDefiniteTLSError(err error) bool { return IsTLSError(err) && !errors.Is(err, errNoMemberAtAddr) }

func (t *TLS) config() *tls.Config {
	config := t.Certs.Server()
	if config.ClientAuth == tls.RequireAndVerifyClientCert {
		config.VerifyConnection = func(s tls.ConnectionState) error { return t.checkMemberCert(s.PeerCertificates[0]) }
	}
	return config
}

// ErrNeedsTLS is the error sent to a member that connects without TLS.
var ErrNeedsTLS = errors.New("this member needs TLS: use --peer-cert-file, --peer-key-file and --peer-trusted-ca-file")

// IsTLSError reports whether err means that one side requires TLS or has rejected the other's
// certificate. Such an error indicates that the remote member is running.
func IsTLSError(err error) bool {
	if _, failed := errors.AsType[*certs.HandshakeError](err); failed || errors.Is(err, ErrNeedsTLS) {
		return true
	}
	return certs.IsAlert(err)
}

const (
	// plaintextRejectTimeout is how long a rejected plaintext connection stays open to deliver
	// ErrNeedsTLS.
	plaintextRejectTimeout = time.Second
	// plaintextRejectLogInterval is the time between two log lines about refused connections.
	plaintextRejectLogInterval = 10 * time.Second
)

// rejectPlaintext sends ErrNeedsTLS on a plaintext connection, so that the remote member can report
// why it was rejected.
func (t *TLS) rejectPlaintext(plain net.Conn) error {
	if now, last := time.Now().UnixNano(), t.lastLogged.Load(); now-last > int64(plaintextRejectLogInterval) && t.lastLogged.CompareAndSwap(last, now) {
		t.Logger.Warn("refused a member that has no TLS. To accept such members while the cluster is switched to TLS, use --allow-plaintext",
			"remote_addr", plain.RemoteAddr())
	}
	_ = plain.SetDeadline(time.Now().Add(plaintextRejectTimeout))
	var protocol [1]byte
	if _, err := plain.Read(protocol[:]); err == nil && protocol[0] == protocolPeer {
		_ = (&messageWriter{}).write(plain, &peerpb.Response{Error: ErrNeedsTLS.Error()})
		// Drain the request, because closing a connection with unread data could discard the
		// response.
		_, _ = io.Copy(io.Discard, plain)
	}
	return certs.ErrPlaintext
}
