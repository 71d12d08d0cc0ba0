package certs

import (
	"errors"
	"net"
	"sync/atomic"
	"time"
)

// alertTimeout is how long to wait for a TLS alert after a failed write.
const alertTimeout = 100 * time.Millisecond

// alertConn is a client-side TLS connection whose failed writes return the server's TLS alert. In
// TLS 1.3, the client's handshake succeeds before the server checks the client certificate. After a
// rejection, a write only sees a closed connection, so alertConn reads the alert to get the cause.
type alertConn struct {
	net.Conn
	// receivedData is set once the server has sent data. Until then, Write may read an alert, so
	// readLock serializes all reads. readLock is a channel because blocking on the mutex in
	// tls.Conn would stop the fake clock of synctest.
	receivedData atomic.Bool
	readLock     chan struct{}
}

// WithAlerts wraps a client-side TLS connection. If the server rejects the client certificate, a
// failed Write returns the server's TLS alert.
func WithAlerts(encrypted net.Conn) net.Conn {
	return &alertConn{Conn: encrypted, readLock: make(chan struct{}, 1)}
}

// Read implements net.Conn.
func (a *alertConn) Read(b []byte) (int, error) {
	if a.receivedData.Load() {
		return a.Conn.Read(b)
	}
	a.readLock <- struct{}{}
	defer func() { <-a.readLock }()
	n, err := a.Conn.Read(b)
	if n > 0 {
		a.receivedData.Store(true)
	}
	return n, err
}

// Write implements net.Conn. After an error, the connection is unusable.
func (a *alertConn) Write(b []byte) (int, error) {
	n, err := a.Conn.Write(b)
	if err == nil || a.receivedData.Load() || errors.Is(err, net.ErrClosed) {
		return n, err
	}
	_ = a.SetReadDeadline(time.Now().Add(alertTimeout))
	a.readLock <- struct{}{}
	defer func() { <-a.readLock }()
	if a.receivedData.Load() { // data arrived meanwhile, so reads are not serialized any more
		return n, err
	}
	if _, why := a.Conn.Read(make([]byte, 1)); IsAlert(why) {
		return n, why
	}
	return n, err
}

// IsAlert reports whether err is a TLS alert from the remote end, such as "bad certificate".
func IsAlert(err error) bool {
	ended, is := errors.AsType[*net.OpError](err)
	return is && ended.Op == "remote error"
}
