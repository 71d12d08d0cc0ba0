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

// Client returns credentials for connections to servers. Changed files apply to the next
// connection.
func Client(store *certs.Store) credentials.TransportCredentials { return client{store: store} }

type client struct {
	common
	store *certs.Store
}

// ClientHandshake encrypts a connection. authority is the address that was dialled.
func (c client) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (conn net.Conn, info credentials.AuthInfo, err error) {
	host, _, err := net.SplitHostPort(authority)
	if err != nil {
		host = authority
	}
	tracked, config := c.store.Outgoing(raw), c.store.Client(host)
	err = tracked.Handshake(config, func() error {
		conn, info, err = credentials.NewTLS(config).ClientHandshake(ctx, authority, tracked)
		return err
	})
	if err != nil {
		return nil, nil, certs.Explain(err)
	}
	return certs.WithAlerts(conn), info, nil
}

// Clone returns the credentials themselves, because they never change.
func (c client) Clone() credentials.TransportCredentials { return c }

// Server returns credentials for accepted connections. With allowPlaintext, each client chooses
// whether it encrypts.
func Server(store *certs.Store, allowPlaintext bool, log *slog.Logger) credentials.TransportCredentials {
	return &server{store: store, allowPlaintext: allowPlaintext, log: log}
}

type server struct {
	common
	store          *certs.Store
	allowPlaintext bool
	log            *slog.Logger
	// lastLogged is when a refused connection was last logged, in Unix nanoseconds.
	lastLogged atomic.Int64
}

const (
	// drainTimeout and maxDrainBytes limit what is read from a refused client.
	drainTimeout  = time.Second
	maxDrainBytes = 64 << 10
)

// logInterval is the time between two log lines about refused connections.
const logInterval = 10 * time.Second

// ServerHandshake waits for the first byte of the client, and encrypts the connection if the client
// does.
func (s *server) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, encrypted, err := certs.Peek(raw)
	switch {
	case err != nil:
		return nil, nil, err
	case encrypted:
		var info credentials.AuthInfo
		tracked, config := s.store.Incoming(conn), s.store.Server()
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
	// If the connection were closed before the client's first request is read, the client could see
	// a reset or a broken pipe, which say nothing about TLS.
	if end, ok := raw.(interface{ CloseWrite() error }); ok && end.CloseWrite() == nil {
		_ = raw.SetReadDeadline(time.Now().Add(drainTimeout))
		_, _ = io.CopyN(io.Discard, conn, maxDrainBytes)
	}
	return nil, nil, certs.ErrPlaintext
}

// Clone returns the credentials themselves, because they never change.
func (s *server) Clone() credentials.TransportCredentials { return s }

// common has the methods that client and server credentials share. Each overrides one handshake
// method.
type common struct{}

var errOtherSide = errors.New("these credentials are for the other side of a connection")

func (common) ClientHandshake(context.Context, string, net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errOtherSide
}

func (common) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errOtherSide
}

func (common) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

// OverrideServerName does nothing. The name is the address that was dialled.
func (common) OverrideServerName(string) error { return nil }
