package server

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// countingConn counts the bytes that are written to a connection.
type countingConn struct {
	net.Conn
	written *atomic.Int64
}

func (c countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.written.Add(int64(n))
	return n, err
}

// Many large requests arrive at the same time, while the first ones are still being handled. The
// member receives only as many as it has memory for, and refuses others before they have arrived.
// Small requests and heartbeats are served meanwhile, also on the same connections.
func TestLargeRequestsAreReceivedWithinTheBudget(t *testing.T) {
	const callers, size, budget = 12, 256 << 10, 1 << 20
	m := startLeader(t)
	m.pipeline.Limiter.ReceiveBudget.SetLimit(budget, 100*time.Millisecond)
	handled, written := make(chan struct{}), atomic.Int64{}
	hold := func(kind storagepb.CommandKind) {
		if kind == storagepb.CommandKind_COMMAND_KIND_PUT {
			<-handled
		}
	}
	m.node.onPropose.Store(&hold)
	conn, err := grpc.NewClient("passthrough:///"+m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
			return countingConn{c, &written}, err
		}))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })

	var senders sync.WaitGroup
	refused := make(chan error, callers)
	var stored atomic.Int64
	for i := range callers {
		senders.Go(func() {
			_, err := metasrvpb.NewStoreClient(conn).Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Append(nil, "k", i), Value: make([]byte, size-1000)})
			if err == nil {
				stored.Add(1)
				return
			}
			refused <- err
		})
	}
	const served = budget / size
	for range callers - served {
		wantOverloaded(t, <-refused, "--max-request-memory")
	}
	if limit := int64(served*size + (callers-served)*(admit.StreamWindowBytes+1000)); written.Load() > limit {
		t.Errorf("the member received %d bytes, want at most %d", written.Load(), limit)
	}
	other := &testMemberServer{conn: conn}
	if _, err := other.cluster().Status(timeout(t), &metasrvpb.StatusRequest{}); err != nil {
		t.Errorf("a small request: %v", err)
	}
	other.addDatanode(t, 1)
	close(handled)
	senders.Wait()
	if n := stored.Load(); n != served {
		t.Errorf("%d requests were executed, want %d", n, served)
	}
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("later"), Value: make([]byte, size-1000)}); err != nil {
		t.Errorf("a later request: %v", err)
	}
}

// Only heartbeats may be large on a stream. Other requests are refused before they have arrived.
func TestRequestsOnStreamsAreSmall(t *testing.T) {
	m := startLeader(t)
	watch := func(key int, options ...grpc.CallOption) error {
		stream, err := m.store().Watch(timeout(t), &metasrvpb.WatchRequest{Key: make([]byte, key), RangeEnd: bytes.Repeat([]byte("x"), 4<<10)}, options...)
		if err == nil {
			_, err = stream.Recv()
		}
		return err
	}
	if err := watch(4 << 10); err != nil {
		t.Errorf("the longest keys: %v", err)
	}
	for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
		if err := watch(1<<20, options...); status.Code(err) != codes.ResourceExhausted {
			t.Errorf("a request of 1 MiB, options %v: %v", options, err)
		}
	}
}

// Everybody may send health checks, and they are always served. So large ones wait for memory, as
// other requests do.
func TestLargeHealthChecksWaitForMemory(t *testing.T) {
	m := startMember(t)
	m.pipeline.Limiter.ReceiveBudget.SetLimit(1<<20, 10*time.Millisecond)
	if _, err := m.pipeline.Limiter.ReceiveBudget.Reserve(t.Context(), 1<<20); err != nil {
		t.Fatal(err)
	}
	check := func(size int) error {
		_, err := healthpb.NewHealthClient(m.conn).Check(timeout(t), &healthpb.HealthCheckRequest{Service: strings.Repeat("x", size)})
		return err
	}
	if err := check(0); err != nil {
		t.Errorf("a health check: %v", err)
	}
	if err := check(1 << 20); status.Code(err) != codes.ResourceExhausted && status.Code(err) != codes.Unavailable {
		t.Errorf("a health check of 1 MiB: %v", err)
	}
}
