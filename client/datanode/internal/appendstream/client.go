// Package appendstream carries the Append calls of all regions between two datanodes on one stream,
// many in each message. The stream only saves work. A call that fails there is repeated as a unary
// call, which returns the exact error, and which earlier releases understand.
package appendstream

import (
	"context"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// A message has at most maxCalls. A call above maxCallBytes is unary, so it delays no other.
	maxCalls, maxCallBytes = 100, 32 << 10
	// reopenDelay is the pause after a stream has failed.
	reopenDelay = time.Second
)

// Client has a stream for each connection that is in use. It is safe for concurrent use.
type Client struct {
	timeout time.Duration
	ctx     context.Context
	cancel  context.CancelFunc
	work    sync.WaitGroup

	mu    sync.Mutex
	links map[*grpc.ClientConn]*link
}

// link is one stream. ctx ends with it.
type link struct {
	ctx    context.Context
	cancel context.CancelFunc
	calls  chan *datanodepb.AppendStreamRequest_Call

	mu     sync.Mutex
	lastID uint64
	// waiting has a channel for each open call, which gets nil for a failure. It is nil at the end.
	waiting map[uint64]chan *datanodepb.AppendResponse
}

// NewClient returns a Client whose attempts end after one or two timeouts. The caller must close
// it.
func NewClient(timeout time.Duration) *Client {
	ctx, cancel := context.WithCancel(context.Background())
	return &Client{timeout: timeout, ctx: ctx, cancel: cancel, links: map[*grpc.ClientConn]*link{}}
}

// Close ends all streams. No call may be running.
func (c *Client) Close() {
	c.cancel()
	c.work.Wait()
}

// Append is like ReplicationClient.Append, but it may deliver the request twice.
func (c *Client) Append(ctx context.Context, conn *grpc.ClientConn, request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	size := 0
	for _, e := range request.GetEntries() {
		size += sharedlog.EntrySize(e)
	}
	if size <= maxCallBytes && request.GetRoute().GetSchema() == nil {
		if resp := c.linkOf(conn).call(ctx, request); resp != nil {
			return resp, nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	return datanodepb.NewReplicationClient(conn).Append(ctx, request)
}

func (c *Client) linkOf(conn *grpc.ClientConn) *link {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.links[conn]
	if l == nil {
		l = &link{calls: make(chan *datanodepb.AppendStreamRequest_Call, maxCalls), waiting: map[uint64]chan *datanodepb.AppendResponse{}}
		l.ctx, l.cancel = context.WithCancel(c.ctx)
		c.links[conn] = l
		c.work.Go(func() { c.run(l, conn) })
	}
	return l
}

func (c *Client) run(l *link, conn *grpc.ClientConn) {
	c.work.Go(func() { l.watch(c.timeout) })
	if stream, err := datanodepb.NewReplicationClient(conn).AppendStream(l.ctx); err == nil {
		c.work.Go(func() {
			defer l.cancel()
			_ = sendBatches(l.ctx, l.calls, func(calls []*datanodepb.AppendStreamRequest_Call) error { // the unary calls get the error
				return stream.Send(&datanodepb.AppendStreamRequest{Calls: calls})
			})
		})
		for resp, err := stream.Recv(); err == nil; resp, err = stream.Recv() {
			l.deliver(resp.GetResults())
		}
	}
	l.end()
	select {
	case <-c.ctx.Done():
	case <-time.After(reopenDelay):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.links, conn)
}

// call returns nil if the call or the stream has failed.
func (l *link) call(ctx context.Context, request *datanodepb.AppendRequest) *datanodepb.AppendResponse {
	result := make(chan *datanodepb.AppendResponse, 1)
	l.mu.Lock()
	if l.waiting == nil {
		l.mu.Unlock()
		return nil
	}
	l.lastID++
	call := &datanodepb.AppendStreamRequest_Call{Id: l.lastID, Request: request}
	l.waiting[call.Id] = result
	l.mu.Unlock()
	for calls := l.calls; ; calls = nil {
		select {
		case calls <- call:
		case resp := <-result:
			return resp
		case <-ctx.Done():
			l.deliver([]*datanodepb.AppendStreamResponse_Result{{Id: call.Id}})
			return nil
		}
	}
}

func (l *link) deliver(results []*datanodepb.AppendStreamResponse_Result) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range results {
		if result := l.waiting[r.GetId()]; result != nil {
			result <- r.GetResponse()
			delete(l.waiting, r.GetId())
		}
	}
}

func (l *link) end() {
	l.cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, result := range l.waiting {
		result <- nil
	}
	l.waiting = nil
}

// watch ends the stream if it is idle for an interval, or if a call takes that long.
func (l *link) watch(interval time.Duration) {
	defer l.cancel()
	for previous, healthy := uint64(0), true; healthy; {
		select {
		case <-l.ctx.Done():
			return
		case <-time.After(interval):
		}
		l.mu.Lock()
		healthy = l.lastID > previous
		for id := range l.waiting {
			healthy = healthy && id > previous
		}
		previous = l.lastID
		l.mu.Unlock()
	}
}

// sendBatches sends all that is waiting in items at a time, until ctx is done.
func sendBatches[T any](ctx context.Context, items <-chan T, send func([]T) error) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case first := <-items:
			runtime.Gosched() // a sync has usually woken more senders
			batch := make([]T, min(1+len(items), maxCalls))
			batch[0] = first
			for i := 1; i < len(batch); i++ {
				batch[i] = <-items
			}
			if err := send(batch); err != nil {
				return err
			}
		}
	}
}
