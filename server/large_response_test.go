package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/metasrv/metasrv/internal/semaphore"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// A member must have only one large response in memory until it is sent. Otherwise many callers
// could fill the memory.
func TestOneLargeResponseAtATime(t *testing.T) {
	m := startPrepared(t, func(s *Server) { s.budget.LargeBytes = 4 << 10 })
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	for i := range 20 {
		m.createTable(t, fmt.Sprint("t", i), a, b)
	}
	service := m.services.cluster
	list := func(ctx context.Context) (*metasrvpb.ListRegionsResponse, error) {
		return service.ListRegions(ctx, &metasrvpb.ListRegionsRequest{})
	}
	first, err := list(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	shortCtx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := list(shortCtx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("a second large response was made before the first one was sent: %v", err)
	}
	wire := respond.NewCodec(nil, m.budget)
	sent, err := wire.Marshal(first)
	if err != nil {
		t.Fatal(err)
	}
	_, err = list(shortCtx)
	wantWaited(t, "a second large response while the first one is being sent", err)
	sent.Free()
	for range 3 { // gRPC sends these responses and frees their buffers
		if r, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{}); err != nil || len(r.GetRegions()) != 60 {
			t.Fatalf("%d regions, %v", len(r.GetRegions()), err)
		}
	}
}

// Many clients ask for responses that they never read. The responses take a limited amount of
// memory, because the connections of these clients are closed, and other clients are served.
func TestUnreadResponsesTakeLimitedMemory(t *testing.T) {
	const clients, size = 20, 300 << 10
	m := startPrepared(t, func(s *Server) {
		s.budget.LargeBytes, s.budget.ReadTimeout = 1<<20, 20*time.Millisecond
		s.budget.Memory, s.budget.Slow.MaxBytes = semaphore.New(semaphore.Limits{Capacity: 2 << 20}), 2<<20
	})
	m.lead(t)
	for i := range 3 {
		if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: fmt.Append(nil, "k", i), Value: make([]byte, size/3)}); err != nil {
			t.Fatal(err)
		}
	}
	all := &metasrvpb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l")}
	var receiving sync.WaitGroup
	defer receiving.Wait()
	for range clients {
		conn := &stalledConn{left: 16 << 10, stalled: make(chan struct{}), closed: make(chan struct{})}
		slow, err := grpc.NewClient("passthrough:///"+m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (_ net.Conn, err error) {
				conn.Conn, err = (&net.Dialer{}).DialContext(ctx, "tcp", addr)
				return conn, err
			}))
		if err != nil {
			t.Fatal(err)
		}
		receiving.Go(func() { _, _ = metasrvpb.NewStoreClient(slow).Range(t.Context(), all) })
		defer func() { _ = errors.Join(conn.Close(), slow.Close()) }()
		<-conn.stalled
	}
	if _, err := m.store().Range(timeout(t), all); err != nil {
		t.Errorf("a client that reads: %v", err)
	}
	limit := 4<<20/size + 1 // and the connection of the client that reads
	eventually(t, "surplus connections are closed", func() bool { return m.conns.Count() <= limit })
}
