package peernet

import (
	"bufio"
	"context"
	"errors"
	"net"
	"time"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Link sends another member thousands of requests per second. It keeps its connection and needs no
// goroutine. It is not safe for concurrent use.
type Link struct {
	Client *Client
	addr   string
	conn   net.Conn
	r      messageReader
	w      messageWriter
	// release stops waiting for the end of the context that the connection was opened with.
	release func() bool
}

// Ask sends a request and returns the response. If the other member refuses the request, Ask
// returns an error. The connection ends with the context of the call that opened it, so all calls
// must use the same context.
func (l *Link) Ask(ctx context.Context, addr string, timeout time.Duration, request *peerpb.Request) (*peerpb.Response, error) {
	deadline := time.Now().Add(timeout)
	kept := l.conn != nil
	response, err := l.exchange(ctx, addr, deadline, request)
	if err != nil && l.conn == nil && kept && ctx.Err() == nil && time.Now().Before(deadline) {
		return l.exchange(ctx, addr, deadline, request) // the kept connection was broken
	}
	return response, err
}

func (l *Link) exchange(ctx context.Context, addr string, deadline time.Time, request *peerpb.Request) (*peerpb.Response, error) {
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

// Receive returns the response to the last request. After any failure it closes the connection,
// because a late response must not respond to a later request.
func (l *Link) Receive() (*peerpb.Response, error) {
	response := &peerpb.Response{}
	if err := l.r.read(response); err != nil {
		l.Close()
		return nil, err
	}
	if response.Error != "" {
		l.Close() // another member may have responded: see Client.exchange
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
	l.release = context.AfterFunc(ctx, func() { _ = conn.Close() })
	return nil
}

// Close closes the connection. The next request opens another one.
func (l *Link) Close() {
	if l.conn == nil {
		return
	}
	l.release()
	_ = l.conn.Close()
	l.conn = nil
}
