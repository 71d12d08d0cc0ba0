package peernet

import (
	"bufio"
	"context"
	"errors"
	"net"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Link is a dedicated connection to one member, for high request rates. It starts no goroutines,
// and is not safe for concurrent use.
type Link struct {
	Client *Client
	addr   string
	conn   net.Conn
	r      messageReader
	w      messageWriter
	// stopAfterFunc unregisters the context.AfterFunc that closes conn.
	stopAfterFunc func() bool
}

// Call sends request to addr and returns the response. An error response is returned as an error.
// All calls must pass the same ctx, because the connection closes when the context that opened it
// is done.
func (l *Link) Call(ctx context.Context, addr string, timeout time.Duration, request *peerpb.Request) (*peerpb.Response, error) {
	deadline := time.Now().Add(timeout)
	kept := l.conn != nil
	response, err := l.roundTrip(ctx, addr, deadline, request)
	if err != nil && l.conn == nil && kept && ctx.Err() == nil && time.Now().Before(deadline) {
		return l.roundTrip(ctx, addr, deadline, request) // retry, because the reused connection was broken
	}
	return response, err
}

func (l *Link) roundTrip(ctx context.Context, addr string, deadline time.Time, request *peerpb.Request) (*peerpb.Response, error) {
	if err := l.Send(ctx, addr, deadline, request); err != nil {
		return nil, err
	}
	return l.Receive()
}

// Send sends a request. If it returns nil, call Receive before the next Send.
func (l *Link) Send(ctx context.Context, addr string, deadline time.Time, request *peerpb.Request) error {
	if l.conn != nil && (l.addr != addr || ctx.Err() != nil) {
		l.Close()
	}
	if l.conn == nil {
		if err := l.open(ctx, addr, deadline); err != nil {
			return err
		}
	}
	err := l.conn.SetDeadline(deadline)
	if err == nil {
		err = l.w.write(l.conn, request)
	}
	if err != nil {
		l.Close()
	}
	return err
}

// Receive returns the response to the last request. It closes the connection on any failure, so
// that a late response can't be matched with a later request.
func (l *Link) Receive() (*peerpb.Response, error) {
	response := &peerpb.Response{}
	if err := l.r.read(response); err != nil {
		l.Close()
		return nil, err
	}
	if response.Error != "" {
		l.Close() // the wrong member may have responded: see Client.exchange
		return nil, errors.New(response.Error)
	}
	return response, nil
}

func (l *Link) open(ctx context.Context, addr string, deadline time.Time) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	bounded, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := l.Client.dial(bounded, addr)
	if err != nil {
		return err
	}
	l.addr, l.conn = addr, conn
	l.r = messageReader{r: bufio.NewReader(conn)}
	l.stopAfterFunc = context.AfterFunc(ctx, func() { _ = conn.Close() })
	return nil
}

// Close closes the connection. The next request opens another one.
func (l *Link) Close() {
	if l.conn == nil {
		return
	}
	l.stopAfterFunc()
	_ = l.conn.Close()
	l.conn = nil
}
