package server

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/stats"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/respond"
)

// A single value, a transaction and a table can be large, too. Their responses must wait for memory
// like lists.
func TestLargeSingleResponsesNeedBudget(t *testing.T) {
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	key := []byte("large")
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: key, Value: make([]byte, 2*respond.ZeroCopyThresholdBytes)}); err != nil {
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
	budget := m.budget.Memory.Limits().Capacity
	for name, call := range calls {
		if err := m.budget.Memory.Acquire(timeout(t), budget); err != nil {
			t.Fatal(err)
		}
		shortCtx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		_, err := call(shortCtx)
		wantWaited(t, name+" without memory", err)
		cancel()
		m.budget.Memory.Release(budget)
		if resp, err := call(timeout(t)); err != nil || proto.Size(resp) < respond.ZeroCopyThresholdBytes || len(resp.ProtoReflect().GetUnknown()) > 0 {
			t.Errorf("%s with memory: %d bytes, %v", name, proto.Size(resp), err)
		}
	}
}

// createWide creates a table whose definition is larger than copied, and returns its name.
func createWide(t *testing.T, m *testMemberServer, name string) *metasrvpb.TableName {
	t.Helper()
	m.addDatanode(t, 1)
	req := &metasrvpb.CreateRequest{TableName: tableName(name), TableInfo: make([]byte, 16*respond.ZeroCopyThresholdBytes), Partitions: []*metasrvpb.Partition{{}}}
	if _, err := m.services.router.CreatePublic(timeout(t), req); err != nil {
		t.Fatal(err)
	}
	return req.GetTableName()
}

// The response to a compressed request is sent as it is. gRPC would free the buffer after
// compressing it, and nothing would count the copy that the client doesn't read.
func TestCompressedRequestsGetCountedResponses(t *testing.T) {
	const size = 256 << 10
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	key := []byte("large")
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: key, Value: make([]byte, size)}); err != nil {
		t.Fatal(err)
	}
	var received receivedBytes
	conn, err := grpc.NewClient(m.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStatsHandler(&received))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	_, err = metasrvpb.NewStoreClient(conn).Range(timeout(t), &metasrvpb.RangeRequest{Key: key}, grpc.UseCompressor(gzip.Name))
	if got := received.Load(); err != nil || got < size {
		t.Errorf("%d bytes were sent for a value of %d; %v", got, size, err)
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
