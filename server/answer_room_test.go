package server

import (
	"context"
	"math"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// listenForCallers opens a port whose connections c tracks.
func listenForCallers(t *testing.T, c *admit.ConnTracker) admit.Listener {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	return c.Track(port)
}

// acceptCaller returns the member's side of a new connection.
func acceptCaller(t *testing.T, l admit.Listener) *admit.Conn {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(*admit.Conn)
}

// When late answers take too much memory, no more connections are closed than necessary. The end of
// a connection ends all of its answers.
func TestLateAnswersCloseFewConnections(t *testing.T) {
	l := listenForCallers(t, &admit.ConnTracker{})
	a, b, c := acceptCaller(t, l), acceptCaller(t, l), acceptCaller(t, l)
	closings := 0
	answers := late{most: 10, closing: func(netip.Addr) { closings++ }}
	for _, next := range []*lateAnswer{{bytes: 3, conn: a}, {bytes: 3, conn: b}, {bytes: 3, conn: a}, {bytes: 6, conn: c}} {
		answers.add(next)
	}
	if closings != 1 || a.Closed().Err() == nil || b.Closed().Err() != nil || c.Closed().Err() != nil {
		t.Errorf("%d connections were closed; a: %v, b: %v, c: %v; want only a", closings, a.Closed().Err(), b.Closed().Err(), c.Closed().Err())
	}
	if answers.bytes != 9 || len(answers.answers) != 2 {
		t.Errorf("%d late answers with %d bytes are left, want 2 with 9", len(answers.answers), answers.bytes)
	}
}

// A member with little memory may have room for less than one whole list. Its client must still get
// the list, however slowly it reads.
func TestSingleLateAnswerMayBeLarge(t *testing.T) {
	conn := acceptCaller(t, listenForCallers(t, &admit.ConnTracker{}))
	answers := late{most: 10}
	answers.add(&lateAnswer{bytes: 11, conn: conn})
	if conn.Closed().Err() != nil {
		t.Error("the connection of the only late answer was closed")
	}
}

// gRPC can drop a response without a report while its connection stays open. The member must then
// forget the response.
func TestDroppedAnswerIsForgotten(t *testing.T) {
	a := newAnswers()
	conn := acceptCaller(t, listenForCallers(t, &a.callers))
	call := peer.NewContext(t.Context(), &peer.Peer{Addr: conn.RemoteAddr()})
	late := func() int {
		a.late.mu.Lock()
		defer a.late.mu.Unlock()
		return a.late.bytes
	}
	encoded := make([]byte, firstRoom)
	a.track(call, encoded, time.Millisecond, func() {})
	buffer := a.buffer(encoded)
	eventually(t, "the response is late", func() bool { return late() == firstRoom })
	runtime.GC()
	if late() != firstRoom {
		t.Error("a response was forgotten that gRPC still has")
	}
	runtime.KeepAlive(buffer)
	eventually(t, "the response is forgotten", func() bool {
		runtime.GC()
		return late() == 0
	})
	a.made.Range(func(any, any) bool {
		t.Error("the response is still tracked")
		return true
	})
	if conn.Closed().Err() != nil {
		t.Error("the connection was closed")
	}
}

// A member with little memory has less of it for answers, but enough for two of the largest.
func TestRoomForAnswersFitsIntoTheMemory(t *testing.T) {
	for _, c := range []struct{ limit, want int64 }{
		{math.MaxInt64, answerRoom}, {4 << 30, answerRoom}, {1 << 30, 64 << 20}, {100 << 20, 16 << 20},
	} {
		before := debug.SetMemoryLimit(c.limit)
		a := newAnswers()
		debug.SetMemoryLimit(before)
		if fits, more := a.memory.TryAcquire(c.want), a.memory.TryAcquire(1); !fits || more {
			t.Errorf("with a memory limit of %d MB, there is not room for exactly %d MB of answers", c.limit>>20, c.want>>20)
		}
		if got := int64(a.late.most); got != c.want {
			t.Errorf("with a memory limit of %d MB, late answers may have %d MB, want %d", c.limit>>20, got>>20, c.want>>20)
		}
	}
}

// A member with little memory makes smaller answers, and lets fewer large ones wait.
func TestLargeAnswersFitIntoTheMemory(t *testing.T) {
	for _, c := range []struct {
		limit   int64
		most    int
		waiting int32
	}{
		{math.MaxInt64, 128 << 20, 32}, {2 << 30, 128 << 20, 16}, {1 << 30, 72 << 20, 8}, {100 << 20, 72 << 20, 2},
	} {
		if a := answersWithin(c.limit); a.most != c.most || a.mostWaiting != c.waiting {
			t.Errorf("with a memory limit of %d MB, an answer may have %d MB and %d may wait, want %d MB and %d",
				c.limit>>20, a.most>>20, a.mostWaiting, c.most>>20, c.waiting)
		}
	}
}

// A single value, a transaction and a table can be large, too. Their answers must wait for room
// like lists.
func TestLargeSingleAnswersNeedRoom(t *testing.T) {
	m := startPrepared(t, func(*services) {})
	m.lead(t)
	key := []byte("large")
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: key, Value: make([]byte, 2*copied)}); err != nil {
		t.Fatal(err)
	}
	wide := createWide(t, m, "wide")
	get := &metasrvpb.RangeRequest{Key: key}
	calls := map[string]func(context.Context) (proto.Message, error){
		"Range": func(ctx context.Context) (proto.Message, error) { return m.store().Range(ctx, get) },
		"Txn": func(ctx context.Context) (proto.Message, error) {
			return m.store().Txn(ctx, &metasrvpb.TxnRequest{Success: []*metasrvpb.TxnOp{{Op: &metasrvpb.TxnOp_Range{Range: get}}}})
		},
		"GetTable": func(ctx context.Context) (proto.Message, error) {
			return metasrvpb.NewCatalogClient(m.conn).GetTable(ctx, &metasrvpb.GetTableRequest{TableName: wide})
		},
	}
	room := within(debug.SetMemoryLimit(-1), answerRoom)
	for name, call := range calls {
		if err := m.services.answers.memory.Acquire(timeout(t), room); err != nil {
			t.Fatal(err)
		}
		impatient, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		_, err := call(impatient)
		wantWaited(t, name+" without memory", err)
		cancel()
		m.services.answers.memory.Release(room)
		if resp, err := call(timeout(t)); err != nil || proto.Size(resp) < copied || len(resp.ProtoReflect().GetUnknown()) > 0 {
			t.Errorf("%s with room: %d bytes, %v", name, proto.Size(resp), err)
		}
	}
}

// createWide creates a table whose definition is larger than copied, and returns its name.
func createWide(t *testing.T, m *testMemberServer, name string) *metasrvpb.TableName {
	t.Helper()
	m.addDatanode(t, 1)
	req := &metasrvpb.CreateRequest{TableName: tableName(name), TableInfo: make([]byte, 16*copied), Partitions: []*metasrvpb.Partition{{}}}
	if _, err := (routerService{services: m.services, early: true}).Create(timeout(t), req); err != nil {
		t.Fatal(err)
	}
	return req.GetTableName()
}

// The answer to a compressed request is sent as it is. gRPC would free the buffer after compressing
// it, and nothing would count the copy that the client doesn't read.
func TestCompressedRequestsGetCountedAnswers(t *testing.T) {
	m := startPrepared(t, func(*services) {})
	m.lead(t)
	key := []byte("large")
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: key, Value: make([]byte, firstRoom)}); err != nil {
		t.Fatal(err)
	}
	var received receivedBytes
	conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(&received))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_, err = metasrvpb.NewStoreClient(conn).Range(timeout(t), &metasrvpb.RangeRequest{Key: key}, grpc.UseCompressor(gzip.Name))
	if got := received.Load(); err != nil || got < firstRoom {
		t.Errorf("%d bytes were sent for a value of %d; %v", got, firstRoom, err)
	}
}

// receivedBytes is a stats.Handler that counts the bytes of the messages that arrive.
type receivedBytes struct{ atomic.Int64 }

func (r *receivedBytes) HandleRPC(_ context.Context, s stats.RPCStats) {
	if in, is := s.(*stats.InPayload); is {
		r.Add(int64(in.CompressedLength))
	}
}

func (*receivedBytes) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*receivedBytes) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*receivedBytes) HandleConn(context.Context, stats.ConnStats)                       {}
