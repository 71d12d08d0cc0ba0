// Package rpc encrypts gRPC connections with the certificates of package certs.
package rpc

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/certs"
)

// Client returns client-side gRPC credentials. Reloaded certificates apply from the next
// connection.
func Client(store *certs.Store) credentials.TransportCredentials {
	return clientCredentials{store: store}
}

type clientCredentials struct {
	baseCredentials
	store *certs.Store
}

// ClientHandshake performs the TLS handshake on raw. authority is the dialed address.
func (c clientCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (conn net.Conn, info credentials.AuthInfo, err error) {
	host, _, err := net.SplitHostPort(authority)
	if err != nil {
		host = authority
	}
	tracked, config := c.store.WrapOutgoing(raw), c.store.Client(host)
	err = tracked.Handshake(config, func() error {
		conn, info, err = credentials.NewTLS(config).ClientHandshake(ctx, authority, tracked)
		return err
	})
	if err != nil {
		return nil, nil, certs.ClassifyHandshakeError(err)
	}
	return certs.WithAlerts(conn), info, nil
}

// Clone returns the receiver, because the credentials are immutable.
func (c clientCredentials) Clone() credentials.TransportCredentials { return c }

// Server returns server-side gRPC credentials. With allowPlaintext, clients without TLS are
// accepted too.
func Server(store *certs.Store, allowPlaintext bool, log *slog.Logger) credentials.TransportCredentials {
	return &serverCredentials{store: store, allowPlaintext: allowPlaintext, log: log}
}

type serverCredentials struct {
	baseCredentials
	store          *certs.Store
	allowPlaintext bool
	log            *slog.Logger
	// lastLogged is when a refused connection was last logged, in Unix nanoseconds.
	lastLogged atomic.Int64
}

const (
	// drainTimeout and maxDrainBytes bound the draining of a rejected plaintext connection before
	// it is closed.
	drainTimeout  = time.Second
	maxDrainBytes = 64 << 10
)

// logInterval is the minimum interval between log lines about rejected connections.
const logInterval = 10 * time.Second

// ServerHandshake detects TLS from the client's first byte and performs the handshake. It rejects
// plaintext clients unless allowPlaintext is set.
func (s *serverCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, encrypted, err := certs.Peek(raw)
	switch {
	case err != nil:
		return nil, nil, err
	case encrypted:
		var info credentials.AuthInfo
		tracked, config := s.store.WrapIncoming(conn), s.store.Server()
		err = tracked.Handshake(config, func() error {
			conn, info, err = credentials.NewTLS(config).ServerHandshake(tracked)
			return err
		})
		return conn, info, err
	case s.allowPlaintext:
		return insecure.NewCredentials().ServerHandshake(conn)
	}
	if now, last := time.Now().UnixNano(), s.lastLogged.Load(); now-last > int64(logInterval) && s.lastLogged.CompareAndSwap(last, now) {
		s.log.Warn("refused a client that has no TLS", "remote_addr", raw.RemoteAddr())
	}
	// Half-close and drain the connection. Closing it with unread data could give the client a
	// reset or broken pipe, which hides that TLS is the problem.
	if end, ok := raw.(interface{ CloseWrite() error }); ok && end.CloseWrite() == nil {
		_ = raw.SetReadDeadline(time.Now().Add(drainTimeout))
		_, _ = io.CopyN(io.Discard, conn, maxDrainBytes)
	}
	return nil, nil, certs.ErrPlaintext
}

// Clone returns the receiver, because its configuration is immutable.
func (s *serverCredentials) Clone() credentials.TransportCredentials { return s }

// baseCredentials is embedded in the client and server credentials. Both of its handshake methods
// fail, and each embedding type overrides the one that it supports.
type baseCredentials struct{}

var errWrongHandshakeSide = errors.New("these credentials are for the other side of a connection")

func (baseCredentials) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errWrongHandshakeSide
}

func (baseCredentials) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errWrongHandshakeSide
}

func (baseCredentials) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// OverrideServerName does nothing, because the server name always comes from the dialed address.
func (baseCredentials) OverrideServerName(string) error { return nil }
