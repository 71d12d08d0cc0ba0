package peernet

import (
	"context"
	"net"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Greeting is the former name of Handshake.
//
// Deprecated: Use Handshake.
type Greeting = Handshake

// Answer is the former name of Serve.
//
// Deprecated: Use Serve.
func Answer(ctx context.Context, conn net.Conn, handle func(context.Context, *peerpb.Request) *peerpb.Response) {
	Serve(ctx, conn, handle)
}

// Ask is the former name of Call.
//
// Deprecated: Use Call.
func (c *Client) Ask(ctx context.Context, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	return c.Call(ctx, addr, request)
}

// AskWithin is the former name of CallWithTimeout.
//
// Deprecated: Use CallWithTimeout.
func (c *Client) AskWithin(ctx context.Context, timeout time.Duration, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	return c.CallWithTimeout(ctx, timeout, addr, request)
}

// Ask is the former name of Call.
//
// Deprecated: Use Call.
func (l *Link) Ask(ctx context.Context, addr string, timeout time.Duration, request *peerpb.Request) (*peerpb.Response, error) {
	return l.Call(ctx, addr, timeout, request)
}

// Distrusted is the former name of IsTLSError.
//
// Deprecated: Use IsTLSError.
func Distrusted(err error) bool { return IsTLSError(err) }

// Lost is the former name of ConnClosedEvents.
//
// Deprecated: Use ConnClosedEvents.
func (m *Mux) Lost() <-chan struct{} { return m.ConnClosedEvents() }

// Accepted is the former name of InboundConnCount.
//
// Deprecated: Use InboundConnCount.
func (m *Mux) Accepted() int { return m.InboundConnCount() }

// Shut is the former name of CloseNoWait.
//
// Deprecated: Use CloseNoWait.
func (m *Mux) Shut() { m.CloseNoWait() }

// Gate is the former name of HandshakeHooks.
//
// Deprecated: Use HandshakeHooks.
type Gate = HandshakeHooks

// ReceiveStall is the former name of ReceiveStallTimeout.
//
// Deprecated: Use ReceiveStallTimeout.
const ReceiveStall = ReceiveStallTimeout

// SendStall is the former name of SendStallTimeout.
//
// Deprecated: Use SendStallTimeout.
const SendStall = SendStallTimeout

// InstallWait is the former name of SnapshotInstallTimeout.
//
// Deprecated: Use SnapshotInstallTimeout.
const InstallWait = SnapshotInstallTimeout
