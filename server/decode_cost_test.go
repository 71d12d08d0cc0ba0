package server

import (
	"bytes"
	"context"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// emptyEntries returns a message of 8 MB whose field has four million empty entries.
func emptyEntries(m proto.Message, field string) proto.Message {
	number := m.ProtoReflect().Descriptor().Fields().ByTextName(field).Number()
	entry := protowire.AppendBytes(protowire.AppendTag(nil, number, protowire.BytesType), nil)
	encoded := &emptypb.Empty{}
	encoded.ProtoReflect().SetUnknown(bytes.Repeat(entry, 4<<20))
	return encoded
}

// A request of empty entries takes sixty times its size when it is decoded. The member must refuse
// it before that, also on the stream of heartbeats.
func TestRequestsOfEmptyEntriesAreRefused(t *testing.T) {
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	for method, req := range map[string]proto.Message{
		metasrvpb.Router_Route_FullMethodName:        emptyEntries(&metasrvpb.RouteRequest{}, "table_names"),
		metasrvpb.Store_BatchPut_FullMethodName:      emptyEntries(&metasrvpb.BatchPutRequest{}, "kvs"),
		metasrvpb.Heartbeat_Heartbeat_FullMethodName: emptyEntries(&metasrvpb.HeartbeatRequest{}, "region_stats"),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		stream, err := m.conn.NewStream(t.Context(), &grpc.StreamDesc{}, method)
		if err == nil {
			_ = stream.SendMsg(req) // RecvMsg has the error
			err = stream.RecvMsg(&emptypb.Empty{})
		}
		runtime.ReadMemStats(&after)
		if !strings.Contains(status.Convert(err).Message(), "send fewer") {
			t.Errorf("%s: %v", method, err)
		}
		if took := after.TotalAlloc - before.TotalAlloc; took > 2*admit.MaxDecodeCost {
			t.Errorf("%s took %d MB", method, took>>20)
		}
	}
}

// Requests that grow when they are decoded must wait for that memory. Others must not.
func TestHeavyRequestsWaitForMemory(t *testing.T) {
	m := startLeader(t, func(c *Config) { c.Limits = DefaultLimits() })
	all, err := m.pipeline.Limiter.DecodeBudget.Reserve(t.Context(), int(DefaultLimits().RequestMemory))
	if err != nil {
		t.Fatal(err)
	}
	route := func(ctx context.Context) codes.Code {
		_, err := metasrvpb.NewRouterClient(m.conn).Route(ctx, &metasrvpb.RouteRequest{TableIds: slices.Repeat([]uint64{7}, 100_000)})
		return status.Code(err)
	}
	shortCtx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if route(shortCtx) == codes.NotFound {
		t.Error("100,000 ids were decoded without memory")
	}
	if _, err := m.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k"), Value: make([]byte, 1<<20)}); err != nil {
		t.Errorf("a large value: %v", err)
	}
	all.Shrink(0)
	if code := route(timeout(t)); code != codes.NotFound {
		t.Errorf("with memory, the route of a missing table: %s", code)
	}
}
