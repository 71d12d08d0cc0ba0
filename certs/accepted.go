package certs

import (
	"crypto/tls"
	"errors"
	"net"
	"sync"
)

// ErrPlaintext means that the other side of a connection does not encrypt.
var ErrPlaintext = errors.New("the connection is not encrypted")

// recordHandshake is the first byte of each TLS connection. No protocol of metasrv begins with it.
const recordHandshake = 22

// Peek waits for the first byte of an accepted connection. It reports whether the client begins a
// TLS handshake. The returned connection still has the byte.
func Peek(conn net.Conn) (_ net.Conn, encrypted bool, err error) {
	first := make([]byte, 1)
	for n := 0; n == 0; {
		if n, err = conn.Read(first); err != nil {
			return nil, false, err
		}
	}
	return &peekedConn{Conn: conn, first: first}, first[0] == recordHandshake, nil
}

// peekedConn is a connection whose first byte was read already.
type peekedConn struct {
	net.Conn
	first []byte
}

// Read returns the first byte before it reads from the connection.
func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.first) > 0 && len(b) > 0 {
		n := copy(b, p.first)
		p.first = p.first[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}

// Accepted is the server's side of a connection. The client decides whether it is encrypted, by the
// first byte that it sends. The first Read or Write waits for that byte.
type Accepted struct {
	// Conn is the underlying connection. Close closes it at once, without a TLS close_notify.
	net.Conn
	// tracked is Conn, with its concrete type.
	tracked *Conn
	config  func() *tls.Config
	// refuse is called for a client that does not encrypt. If it is nil, such clients are served.
	refuse func(plain net.Conn) error

	once sync.Once
	// inner is set once the first byte is known.
	inner net.Conn
	err   error
}

// Accept returns the server's side of conn. It asks for a config when the client begins to encrypt.
// If refuse is nil, clients may send plaintext.
func Accept(conn net.Conn, config func() *tls.Config, refuse func(plain net.Conn) error) *Accepted {
	return Listener{Config: config, Refuse: refuse}.wrap(conn)
}

// Listener accepts connections whose clients decide whether they are encrypted.
type Listener struct {
	net.Listener
	// Config returns the configuration for an encrypted connection.
	Config func() *tls.Config
	// Refuse is called for clients that do not encrypt. If it is nil, such clients are served.
	Refuse func(plain net.Conn) error
	// Store, if set, reports refused certificates and checks the open connections: see Conn.
	Store *Store
}

// Accept returns the next connection, which is an *Accepted.
func (l Listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.wrap(conn), nil
}

func (l Listener) wrap(conn net.Conn) *Accepted {
	tracked := l.Store.Incoming(conn)
	return &Accepted{Conn: tracked, tracked: tracked, config: l.Config, refuse: l.Refuse}
}

func (a *Accepted) begin() error {
	a.once.Do(func() {
		conn, encrypted, err := Peek(a.Conn)
		switch {
		case err != nil:
			a.err = err
		case encrypted:
			config := a.config().Clone()
			inner := tls.Server(conn, config)
			a.inner, a.err = inner, a.tracked.Handshake(config, inner.Handshake)
		case a.refuse != nil:
			a.err = a.refuse(conn)
		default:
			a.inner = conn
		}
	})
	return a.err
}

// Read reads decrypted data.
func (a *Accepted) Read(b []byte) (int, error) {
	if err := a.begin(); err != nil {
		return 0, err
	}
	return a.inner.Read(b)
}

// Write writes data, encrypted if the client encrypts.
func (a *Accepted) Write(b []byte) (int, error) {
	if err := a.begin(); err != nil {
		return 0, err
	}
	return a.inner.Write(b)
}

// TLS returns the state of the encrypted connection. It returns nil if the client does not encrypt,
// or has sent nothing yet.
func (a *Accepted) TLS() *tls.ConnectionState {
	if encrypted, is := a.inner.(*tls.Conn); is {
		state := encrypted.ConnectionState()
		return &state
	}
	return nil
}
