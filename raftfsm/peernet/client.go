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
	maxMessage = 1 << 20
	// maxResponse limits the responses that Client reads. The loads of a table may need 1.2 MB.
	maxResponse = 4 << 20
	// idleTimeout is how long a connection may be silent.
	idleTimeout = 2 * time.Minute
)

// Client sends requests to other members. It keeps idle connections.
type Client struct {
	dial    func(ctx context.Context, addr string) (net.Conn, error)
	timeout time.Duration

	mu     sync.Mutex
	idle   map[string][]net.Conn
	closed bool
	// tlsFailures has the addresses whose latest request has failed because of TLS.
	tlsFailures map[string]tlsFailure
}

type tlsFailure struct {
	err error
	at  time.Time
}

// tlsFailureAge is how long a failure counts if later requests only time out.
const tlsFailureAge = 10 * time.Second

const maxIdle = 2

// NewClient returns a client that opens connections with dial. timeout limits each request.
func NewClient(dial func(ctx context.Context, addr string) (net.Conn, error), timeout time.Duration) *Client {
	return &Client{dial: dial, timeout: timeout, idle: make(map[string][]net.Conn), tlsFailures: make(map[string]tlsFailure)}
}

// Ask sends a request to the member at a raft address, and returns the response. If the member
// refuses the request, Ask returns an error.
func (c *Client) Ask(ctx context.Context, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	return c.AskWithin(ctx, c.timeout, addr, request)
}

// AskWithin is Ask with another timeout.
func (c *Client) AskWithin(ctx context.Context, timeout time.Duration, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	response, err := c.send(ctx, addr, request)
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
	case isTLSFailure(err):
		c.tlsFailures[addr] = tlsFailure{err, time.Now()}
	case err == nil, ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, context.DeadlineExceeded):
		delete(c.tlsFailures, addr)
	}
	return response, err
}

// TLSError returns the error of the latest request to an address if it has failed because of TLS.
// Otherwise it returns nil.
func (c *Client) TLSError(addr string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if f := c.tlsFailures[addr]; time.Since(f.at) < tlsFailureAge {
		return f.err
	}
	return nil
}

// send returns the response to a request. If an idle connection is broken, send repeats the request
// on a new one. So requests must be idempotent.
func (c *Client) send(ctx context.Context, addr string, request *peerpb.Request) (*peerpb.Response, error) {
	if conn := c.takeIdle(addr); conn != nil {
		if response, err := c.exchange(ctx, addr, conn, request); err == nil || ctx.Err() != nil {
			return response, err
		}
	}
	conn, err := c.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return c.exchange(ctx, addr, conn, request)
}

func (c *Client) exchange(ctx context.Context, addr string, conn net.Conn, request *peerpb.Request) (*peerpb.Response, error) {
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	response := &peerpb.Response{}
	err := (&messageWriter{}).write(conn, request)
	if err == nil {
		err = (&messageReader{r: bufio.NewReaderSize(conn, 16), limit: maxResponse}).read(response)
	}
	if !stop() || err != nil {
		_ = conn.Close()
		return nil, errors.Join(err, context.Cause(ctx))
	}
	if response.GetError() != "" {
		// The refusal may come from another member, because a host name led to an old address. Only
		// a new connection resolves the name again.
		_ = conn.Close()
		return response, nil
	}
	c.putIdle(addr, conn)
	return response, nil
}

func (c *Client) takeIdle(addr string) net.Conn {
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

func (c *Client) putIdle(addr string, conn net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || len(c.idle[addr]) >= maxIdle {
		_ = conn.Close()
		return
	}
	c.idle[addr] = append(c.idle[addr], conn)
}

// Forget closes the idle connections to an address, because another member than expected has
// responded there.
func (c *Client) Forget(addr string) {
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

// Serve responds to the requests on a connection until it ends.
func Serve(ctx context.Context, conn net.Conn, handle func(context.Context, *peerpb.Request) *peerpb.Response) {
	r, w := messageReader{r: bufio.NewReader(conn)}, messageWriter{}
	for {
		// A member that asks again later opens a new connection.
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

// messageWriter writes messages. It reuses its buffer.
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

// messageReader reads messages. It reuses its buffer, because unmarshalling copies the content.
type messageReader struct {
	r *bufio.Reader
	// limit is the highest length of a message. 0 means maxMessage.
	limit  uint32
	header [4]byte
	body   []byte
}

func (r *messageReader) read(m proto.Message) error {
	if _, err := io.ReadFull(r.r, r.header[:]); err != nil {
		return err
	}
	length := binary.BigEndian.Uint32(r.header[:])
	if limit := cmp.Or(r.limit, maxMessage); length > limit {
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
