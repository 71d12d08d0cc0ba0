package certs

import (
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// alertTimeout limits the wait for an alert after a failed write.
const alertTimeout = 100 * time.Millisecond

// alertConn is the client's side of an encrypted connection. With TLS 1.3, the handshake of a
// client succeeds before the server checks its certificate. The next write may then fail only
// because the connection was closed. The alert that gives the reason can still be read.
type alertConn struct {
	net.Conn
	// accepted is set once the server has sent data. Until then, a reader holds reading. Unlike the
	// mutex in package tls, a channel lets simulated time advance.
	accepted atomic.Bool
	reading  chan struct{}
}

// WithAlerts returns the connection with better errors. If the server refuses the certificate of
// the client, the error of a write says so.
func WithAlerts(encrypted net.Conn) net.Conn {
	return &alertConn{Conn: encrypted, reading: make(chan struct{}, 1)}
}

// Read reads data.
func (a *alertConn) Read(b []byte) (int, error) {
	if a.accepted.Load() {
		return a.Conn.Read(b)
	}
	a.reading <- struct{}{}
	defer func() { <-a.reading }()
	n, err := a.Conn.Read(b)
	if n > 0 {
		a.accepted.Store(true)
	}
	return n, err
}

// Write writes data. After an error, the connection can't be used.
func (a *alertConn) Write(b []byte) (int, error) {
	n, err := a.Conn.Write(b)
	if err == nil || a.accepted.Load() || errors.Is(err, net.ErrClosed) {
		return n, err
	}
	_ = a.SetReadDeadline(time.Now().Add(alertTimeout))
	a.reading <- struct{}{}
	defer func() { <-a.reading }()
	if a.accepted.Load() { // the reader has got data meanwhile, and reads on without the channel
		return n, err
	}
	if _, why := a.Conn.Read(make([]byte, 1)); IsAlert(why) {
		return n, why
	}
	return n, err
}

// IsAlert reports whether the other side of a connection ended it with a TLS alert, such as "bad
// certificate".
func IsAlert(err error) bool {
	ended, is := errors.AsType[*net.OpError](err)
	return is && ended.Op == "remote error"
}
