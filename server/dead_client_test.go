package server

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// stalledConn reads some bytes, and then blocks until it is closed.
type stalledConn struct {
	net.Conn
	left    int
	stalled chan struct{}
	closed  chan struct{}
	once    sync.Once
}

func (c *stalledConn) Read(b []byte) (int, error) {
	if c.left <= 0 {
		close(c.stalled)
		<-c.closed
		return 0, net.ErrClosed
	}
	n, err := c.Conn.Read(b)
	c.left -= n
	return n, err
}

func (c *stalledConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// A client dies while it receives a large response. The next response must not wait for
// LargeResponseReadTimeout.
func TestDeadClientReleasesTheSlot(t *testing.T) {
	m := startPrepared(t, func(s *Server) { s.budget.LargeBytes = 256 << 10 })
	m.lead(t)
	for i := range 4 {
		if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Append(nil, "k", i), Value: make([]byte, 512<<10)}); err != nil {
			t.Fatal(err)
		}
	}
	all := &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	conn := &stalledConn{left: 64 << 10, stalled: make(chan struct{}), closed: make(chan struct{})}
	dying, err := grpc.NewClient("passthrough:///"+m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(64<<20)),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (_ net.Conn, err error) {
			conn.Conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return conn, err
		}))
	if err != nil {
		t.Fatal(err)
	}
	var receiving sync.WaitGroup
	receiving.Go(func() {
		if _, err := metasrvpb.NewStoreClient(dying).Range(t.Context(), all); err == nil {
			t.Error("the client has received the response")
		}
	})
	<-conn.stalled
	_ = conn.Close()
	_ = dying.Close()
	receiving.Wait()
	if _, err := m.store().Range(timeout(t), all, grpc.MaxCallRecvMsgSize(64<<20)); err != nil {
		t.Errorf("the next large response: %v", err)
	}
}
