// Package callstream carries the calls of a unary gRPC method on one stream, many in each message.
// That saves most of what gRPC costs. Without the stream, a call is unary.
package callstream

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/internal/transfer"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// A message has at most maxCalls. A call above maxCallBytes is unary, so it delays no other.
	maxCalls, maxCallBytes = 100, 32 << 10
	// maxMessageBytes limits a message with several calls or responses.
	maxMessageBytes = 1 << 20
	// reopenDelay is the pause after a stream has failed.
	reopenDelay = time.Second
)

// Client has a stream for each connection that is in use. It is safe for concurrent use.
type Client struct {
	unaryMethod, streamMethod string
	timeout                   time.Duration
	ctx                       context.Context
	cancel                    context.CancelFunc
	work                      sync.WaitGroup

	mu    sync.Mutex
	links map[*grpc.ClientConn]*link
}

// NewClient returns a Client whose calls end after one or two timeouts, plus the time that a large
// request may need on the slowest link. If streamMethod is empty,
// all calls are unary. The caller must close the Client.
func NewClient(unaryMethod, streamMethod string, timeout time.Duration) *Client {
	c := &Client{unaryMethod: unaryMethod, streamMethod: streamMethod, timeout: timeout, links: map[*grpc.ClientConn]*link{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Close ends all streams.
func (c *Client) Close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.work.Wait()
}

// Invoke is like a unary call, but the server doesn't see the deadline or the end of ctx.
func (c *Client) Invoke(ctx context.Context, conn *grpc.ClientConn, request, response proto.Message) error {
	size := proto.Size(request)
	if l := c.linkOf(conn); l != nil && size <= maxCallBytes {
		data, err := proto.MarshalOptions{UseCachedSize: true}.Marshal(request)
		if err == nil {
			data, err = l.call(ctx, data)
		}
		if err == nil {
			return proto.Unmarshal(data, response)
		}
		if !client.IsWrongNode(err) { // a conns.Pool notices that only in a unary call
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout+transfer.MaxTime(size))
	defer cancel()
	return conn.Invoke(ctx, c.unaryMethod, request, response, grpc.StaticMethod())
}

// Notify sends a request that gets no response, and reports whether the request is queued. It
// doesn't wait, so it sends nothing without a stream, or if the stream's queue is full.
func (c *Client) Notify(conn *grpc.ClientConn, request proto.Message) bool {
	l := c.linkOf(conn)
	if l == nil || l.calls.len() >= maxCalls || proto.Size(request) > maxCallBytes {
		return false
	}
	data, err := proto.MarshalOptions{UseCachedSize: true}.Marshal(request)
	if err != nil {
		return false
	}
	l.calls.add(&datanodepb.Call{Message: data})
	return true
}

// linkOf returns a link that the server has accepted, or nil. It opens one in the background.
func (c *Client) linkOf(conn *grpc.ClientConn) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, known := c.links[conn]
	if !known && c.streamMethod != "" && c.ctx.Err() == nil {
		c.links[conn] = nil
		c.work.Go(func() { c.run(conn) })
	}
	return l
}

func (c *Client) setLink(conn *grpc.ClientConn, l *link) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.links[conn] = l
}

func (c *Client) run(conn *grpc.ClientConn) {
	l := newLink()
	err := c.receive(conn, l)
	c.setLink(conn, nil)
	l.end(status.Error(codes.Unavailable, status.Convert(err).Message()))
	select {
	case <-c.ctx.Done():
	case <-time.After(reopenDelay):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.links, conn)
}

// receive runs a stream, and returns why it has ended.
func (c *Client) receive(conn *grpc.ClientConn, l *link) error {
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	c.work.Go(func() {
		defer cancel()
		l.watch(ctx, c.timeout)
	})
	stream, err := conn.NewStream(transfer.WithMeter(ctx, &l.meter), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, c.streamMethod)
	if err == nil {
		err = stream.RecvMsg(&datanodepb.Calls{})
	}
	if err != nil {
		return err
	}
	c.work.Go(func() { _ = l.send(ctx, stream) }) // RecvMsg returns the error
	c.setLink(conn, l)
	for {
		results := &datanodepb.Calls{}
		if err := stream.RecvMsg(results); err != nil {
			return err
		}
		l.deliver(results.GetCalls()...)
	}
}
