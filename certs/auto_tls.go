package certs

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
)

// ErrPlaintext means that the remote end of a connection does not use TLS.
var ErrPlaintext = errors.New("the connection is not encrypted")

// tlsHandshakeRecordType is the first byte of every TLS connection. None of metasrv's plaintext
// protocols starts with this byte.
const tlsHandshakeRecordType = 22

// Peek waits for the first byte of conn and reports whether it starts a TLS handshake. The returned
// connection replays that byte on its first Read.
func Peek(conn net.Conn) (_ net.Conn, encrypted bool, err error) {
	first := make([]byte, 1)
	for n := 0; n == 0; {
		if n, err = conn.Read(first); err != nil {
			return nil, false, err
		}
	}
	return &peekedConn{Conn: conn, peeked: first}, first[0] == tlsHandshakeRecordType, nil
}

// peekedConn is a connection whose first byte was read already.
type peekedConn struct {
	net.Conn
	peeked []byte
}

// Read returns the peeked byte first, and then reads from the underlying connection.
func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.peeked) > 0 && len(b) > 0 {
		n := copy(b, p.peeked)
		p.peeked = p.peeked[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// AutoTLSConn is a server-side connection that detects TLS or plaintext from the client's first
// byte. The first Read or Write blocks until that byte arrives.
type AutoTLSConn struct {
	// Conn is the underlying connection. Close closes it at once, without a TLS close_notify.
	net.Conn
	// tracked is the same value as the embedded net.Conn, kept to avoid type assertions.
	tracked *Conn
	config  func() *tls.Config
	// refusePlaintext is called to reject a plaintext client. If it is nil, plaintext clients are
	// served.
	refusePlaintext func(plain net.Conn) error

	once sync.Once
	// inner is the TLS or plaintext connection that Read and Write use. It is set after the first
	// byte arrives.
	inner net.Conn
	err   error
}

// Accept wraps the incoming conn in an AutoTLSConn, which calls config if the client starts a TLS
// handshake. If refuse is nil, clients may send plaintext.
func Accept(conn net.Conn, config func() *tls.Config, refuse func(plain net.Conn) error) *AutoTLSConn {
	return Listener{Config: config, Refuse: refuse}.newAutoTLSConn(conn)
}

// Listener accepts both TLS and plaintext connections on one port.
type Listener struct {
	net.Listener
	// Config returns the configuration for an encrypted connection.
	Config func() *tls.Config
	// Refuse is called to reject a plaintext client. If it is nil, plaintext clients are served.
	Refuse func(plain net.Conn) error
	// Store, if set, reports rejected certificates and periodically revalidates open connections.
	// See Conn.
	Store *Store
}

// Accept returns the next connection, which is an *AutoTLSConn.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.newAutoTLSConn(conn), nil
}

func (l Listener) newAutoTLSConn(conn net.Conn) *AutoTLSConn {
	tracked := l.Store.WrapIncoming(conn)
	return &AutoTLSConn{Conn: tracked, tracked: tracked, config: l.Config, refusePlaintext: l.Refuse}
}

func (a *AutoTLSConn) negotiateOnce() error {
	a.once.Do(func() {
		conn, encrypted, err := Peek(a.Conn)
		switch {
		case err != nil:
			a.err = err
		case encrypted:
			config := a.config().Clone()
			inner := tls.Server(conn, config)
			a.inner, a.err = inner, a.tracked.Handshake(config, inner.Handshake)
		case a.refusePlaintext != nil:
			a.err = a.refusePlaintext(conn)
		default:
			a.inner = conn
		}
	})
	return a.err
}

// Read reads decrypted data.
func (a *AutoTLSConn) Read(b []byte) (int, error) {
	if err := a.negotiateOnce(); err != nil {
		return 0, err
	}
	return a.inner.Read(b)
}

// Write writes b, encrypted if the client uses TLS.
func (a *AutoTLSConn) Write(b []byte) (int, error) {
	if err := a.negotiateOnce(); err != nil {
		return 0, err
	}
	return a.inner.Write(b)
}

// TLS returns the TLS connection state. It returns nil if the client uses plaintext or has sent
// nothing yet.
func (a *AutoTLSConn) TLS() *tls.ConnectionState {
	if encrypted, is := a.inner.(*tls.Conn); is {
		state := encrypted.ConnectionState()
		return &state
	}
	return nil
}
