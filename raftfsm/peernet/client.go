package peernet

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	peerpb "github.com/metasrv/metasrv/proto/metasrv/peer/v1"
)

// Members send each other requests in the peer protocol, on the same port as raft. A message is its
// length (four bytes, big endian) followed by its protobuf encoding. Each request gets one
// response.

const (
	maxMessageBytes = 1 << 20
	// maxResponseBytes is the maximum size of a response that Client accepts. It must fit the load
	// data of one table, which can reach 1.2 MB.
	maxResponseBytes = 4 << 20
	// idleTimeout is how long the server keeps an idle connection open.
	idleTimeout = 2 * time.Minute
)

// Client sends requests to other members. It pools idle connections.
type Client struct {
	dial    func(ctx context.Context, addr string) (net.Conn, error)
	timeout time.Duration

	mu     sync.Mutex
	idle   map[string][]net.Conn
	closed bool
	// tlsFailures holds, by address, the error of the latest request if it was a TLS error.
	tlsFailures map[string]tlsFailure
}

type tlsFailure struct {
	err error
	at  time.Time
}

// tlsFailureTTL is how long TLSError keeps reporting a TLS failure.
const tlsFailureTTL = 10 * time.Second

const maxIdleConns = 2

// NewClient returns a client that opens connections with dial. timeout limits the wait
// for a response, and each pause within a response.
func NewClient(dial func(ctx context.Context, addr string) (net.Conn, error), timeout time.Duration) *Client {
	return &Client{dial: dial, timeout: timeout, idle: make(map[string][]net.Conn), tlsFailures: make(map[string]tlsFailure)}
}

// Call sends request to the member at the raft address addr and returns the response. An error
// response is returned as an error.
func (c *Client) Call(ctx context.Context, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	return c.CallWithTimeout(ctx, c.timeout, addr, request)
}

// CallWithTimeout is like Call, but uses the given timeout.
func (c *Client) CallWithTimeout(ctx context.Context, timeout time.Duration, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	response, err := c.send(ctx, timeout, addr, request)
	switch {
	case err != nil:
	case response.Error == ErrNeedsTLS.Error():
		response, err = nil, ErrNeedsTLS
	case response.Error != "":
		response, err = nil, errors.New(response.Error)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case isDefiniteTLSError(err):
		c.tlsFailures[addr] = tlsFailure{err, time.Now()}
	case err == nil, ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, context.DeadlineExceeded):
		delete(c.tlsFailures, addr)
	}
	return response, err
}

// TLSError returns the error of the latest request to addr if it was a recent TLS failure.
// Otherwise it returns nil.
func (c *Client) TLSError(addr string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.tlsFailures[addr]; time.Since(f.at) < tlsFailureTTL {
		return f.err
	}
	return nil
}

// send sends request to addr and returns the response. It retries on a new connection if a pooled
// one is broken, so requests must be idempotent.
func (c *Client) send(ctx context.Context, timeout time.Duration, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	deadline := time.Now().Add(timeout)
	if conn := c.takeIdleConn(addr); conn != nil {
		response, err := c.roundTrip(ctx, addr, &patientConn{Conn: conn, deadline: deadline, timeout: timeout}, request)
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return response, err
		}
	}
	bounded, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	conn, err := c.dial(bounded, addr)
	if err != nil {
		return nil, err
	}
	return c.roundTrip(ctx, addr, &patientConn{Conn: conn, deadline: deadline, timeout: timeout}, request)
}

func (c *Client) roundTrip(ctx context.Context, addr string, patient *patientConn, request *peerpb.Request) (*peerpb.Response, error) {
	conn := patient.Conn
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	response := &peerpb.Response{}
	err := (&messageWriter{}).write(patient, request)
	if err == nil {
		err = (&messageReader{r: bufio.NewReaderSize(patient, 16), limit: maxResponseBytes}).read(response)
	}
	if !stop() || err != nil {
		_ = conn.Close()
		return nil, errors.Join(err, context.Cause(ctx))
	}
	if response.GetError() != "" {
		// Don't reuse the connection after an error response. A stale DNS record may have led to
		// the wrong member, and only a new dial resolves the name again.
		_ = conn.Close()
		return response, nil
	}
	c.putIdleConn(addr, conn)
	return response, nil
}

func (c *Client) takeIdleConn(addr string) net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	conns := c.idle[addr]
	if len(conns) == 0 {
		return nil
	}
	conn := conns[len(conns)-1]
	c.idle[addr] = conns[:len(conns)-1]
	return conn
}

func (c *Client) putIdleConn(addr string, conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || len(c.idle[addr]) >= maxIdleConns {
		_ = conn.Close()
		return
	}
	c.idle[addr] = append(c.idle[addr], conn)
}

// CloseIdleConns closes the idle connections to addr. Call it when the wrong member has responded
// there.
func (c *Client) CloseIdleConns(addr string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.idle[addr] {
		_ = conn.Close()
	}
	delete(c.idle, addr)
}

// Close closes the idle connections.
func (c *Client) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, conns := range c.idle {
		for _, conn := range conns {
			_ = conn.Close()
		}
	}
	clear(c.idle)
}

// Serve calls handle for each request on conn, until conn fails, is closed or times out.
func Serve(ctx context.Context, conn net.Conn, handle func(context.Context, *peerpb.Request) *peerpb.Response) {
	r, w := messageReader{r: bufio.NewReader(conn)}, messageWriter{}
	for {
		// Let idle connections time out. The client reconnects when it needs to.
		_ = conn.SetDeadline(time.Now().Add(idleTimeout))
		request := &peerpb.Request{}
		if r.read(request) != nil {
			return
		}
		if w.write(conn, handle(ctx, request)) != nil {
			return
		}
	}
}

// messageWriter writes length-prefixed protobuf messages, reusing its buffer.
type messageWriter struct{ buf []byte }

func (w *messageWriter) write(to io.Writer, m proto.Message) error {
	body, err := proto.MarshalOptions{}.MarshalAppend(append(w.buf[:0], 0, 0, 0, 0), m)
	if err != nil {
		return err
	}
	w.buf = body
	binary.BigEndian.PutUint32(body, uint32(len(body)-4))
	_, err = to.Write(body)
	return err
}

// messageReader reads length-prefixed protobuf messages. It can reuse its buffer, because
// unmarshalling copies the content.
type messageReader struct {
	r *bufio.Reader
	// limit is the maximum message size in bytes. 0 means maxMessageBytes.
	limit  uint32
	header [4]byte
	body   []byte
}

func (r *messageReader) read(m proto.Message) error {
	if _, err := io.ReadFull(r.r, r.header[:]); err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(r.header[:])
	if limit := cmp.Or(r.limit, maxMessageBytes); length > limit {
		return fmt.Errorf("message of %d bytes, at most %d are allowed", length, limit)
	}
	if int(length) > cap(r.body) {
		r.body = make([]byte, length)
	}
	body := r.body[:length]
	if _, err := io.ReadFull(r.r, body); err != nil {
		return err
	}
	return proto.Unmarshal(body, m)
}
