package server

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/respond"
)

func (m *testMemberServer) greptimeHeartbeat(t *testing.T) grpc.ClientStream {
	t.Helper()
	stream, err := m.conn.NewStream(timeout(t), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/greptime.v1.meta.Heartbeat/Heartbeat")
	if err != nil {
		t.Fatal(err)
	}
	return stream
}

func exchange(t *testing.T, stream grpc.ClientStream, req *metasrvpb.HeartbeatRequest) {
	t.Helper()
	resp := &metasrvpb.HeartbeatResponse{}
	if err := stream.SendMsg(req); err != nil {
		t.Fatal(err)
	}
	if err := stream.RecvMsg(resp); err != nil || resp.GetHeader().GetError() != nil {
		t.Fatalf("the response to %v: %v, %v", req, resp.GetHeader().GetError(), err)
	}
}

// GreptimeDB datanodes begin a stream with a header alone. GreptimeDB frontends create tables in
// schemas that metasrv doesn't know, and regions on leaders only.
func TestGreptimeNodesMakeATable(t *testing.T) {
	m := startLeader(t)
	var created, routed metasrvpb.RouteResponse
	other := &metasrvpb.TableName{CatalogName: "mine", SchemaName: "own", TableName: "t"}
	m.callGreptime(t, "Router/Create", &metasrvpb.CreateRequest{TableName: other}, &created)
	if code := created.GetHeader().GetError().GetCode(); code != greptime.CodeNoActiveDatanodes {
		t.Errorf("a creation without datanodes: code %d, want %d", code, greptime.CodeNoActiveDatanodes)
	}
	for id := range uint64(2) {
		stream := m.greptimeHeartbeat(t)
		exchange(t, stream, &metasrvpb.HeartbeatRequest{Header: &metasrvpb.RequestHeader{}})
		exchange(t, stream, &metasrvpb.HeartbeatRequest{Peer: &metasrvpb.Peer{Id: id + 1, Addr: "127.0.0.1:1"}})
	}
	m.callGreptime(t, "Router/Create", &metasrvpb.CreateRequest{TableName: other, Partitions: []*metasrvpb.Partition{{}, {}}}, &created)
	m.callGreptime(t, "Router/Route", &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{other, tableName("missing")}}, &routed)
	for what, resp := range map[string]*metasrvpb.RouteResponse{"Create": &created, "Route": &routed} {
		if e := resp.GetHeader().GetError(); e != nil || len(resp.GetTableRoutes()) != 1 {
			t.Fatalf("%s: %v, %d routes", what, e, len(resp.GetTableRoutes()))
		}
		for i, r := range resp.GetTableRoutes()[0].GetRegionRoutes() {
			if r.GetRegion().GetId() != uint64(i) || len(r.GetFollowerPeerIndexes()) > 0 {
				t.Errorf("%s: region %d has the id %d and the followers %v", what, i, r.GetRegion().GetId(), r.GetFollowerPeerIndexes())
			}
		}
	}
	routed.Reset()
	m.callGreptime(t, "Router/Route", &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName("missing")}}, &routed)
	if routed.GetHeader().GetError() != nil || len(routed.GetTableRoutes()) > 0 {
		t.Errorf("the route of a table that doesn't exist: %v", &routed)
	}
	var locked metasrvpb.LockResponse
	m.callGreptime(t, "Lock/Lock", &metasrvpb.LockRequest{Name: []byte("l")}, &locked)
	if locked.GetHeader().GetError() != nil || len(locked.GetKey()) == 0 {
		t.Errorf("a lock without a time: %v", &locked)
	}
}

// Clients of the GreptimeDB protocol send all requests to any member.
func TestGreptimeRequestsReachTheLeader(t *testing.T) {
	leader := startLeader(t)
	follower := startFollower(t)
	follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: leader.GRPCAddr()})
	var put metasrvpb.PutResponse
	follower.callGreptime(t, "Store/Put", &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}, &put)
	if e := put.GetHeader().GetError(); e != nil {
		t.Fatalf("a write by a follower: %v", e)
	}
	got, err := leader.store().Range(timeout(t), &metasrvpb.RangeRequest{Key: []byte("k")})
	if err != nil || len(got.GetKvs()) != 1 {
		t.Errorf("the metasrv leader has %v, %v", got, err)
	}
	_, err = follower.store().Put(timeout(t), &metasrvpb.PutRequest{Key: []byte("k")})
	if refusalOf(err).Reason != "NOT_LEADER" {
		t.Errorf("a write of metasrv.v1 by a follower: %v, want NOT_LEADER", err)
	}
	// Two members that each take the other for the metasrv leader must not forward a request for
	// ever.
	leader.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: follower.GRPCAddr()})
	follower.callGreptime(t, "Store/Put", &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}, &put)
	if e := put.GetHeader().GetError(); e.GetCode() != greptime.CodeNotLeader {
		t.Errorf("a write without a leader: %v, want code %d", e, greptime.CodeNotLeader)
	}
}

// The connection to the metasrv leader breaks after it has received a request. The client must
// learn that the request may have been executed.
func TestGreptimeRequestWhoseResponseIsLost(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	leader := grpc.NewServer(grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return status.Error(codes.Unavailable, "the member ends")
	}))
	go func() { _ = leader.Serve(l) }()
	defer leader.Stop()
	follower := startFollower(t)
	follower.node.follow(&storagepb.MemberRecord{Id: "m2", GrpcAddr: l.Addr().String()})
	var put metasrvpb.PutResponse
	follower.callGreptime(t, "Store/Put", &metasrvpb.PutRequest{Key: []byte("k"), Value: []byte("v")}, &put)
	if e := put.GetHeader().GetError(); e.GetCode() != int32(codes.Unavailable) {
		t.Errorf("a write whose answer is lost: %v, want code %d", e, codes.Unavailable)
	}
}

// A large response is converted for GreptimeDB frontends. It must keep the slot until it is sent,
// like any other, and then release it.
func TestLargeGreptimeRouteKeepsItsSlot(t *testing.T) {
	const tables = 40
	m := startPrepared(t, func(s *Server) { s.budget.LargeBytes = 1 })
	m.lead(t)
	a, b := m.addDatanode(t, 1), m.addDatanode(t, 2)
	req := &metasrvpb.RouteRequest{}
	for i := range tables {
		m.createTable(t, fmt.Sprint("t", i), a, b)
		req.TableNames = append(req.TableNames, tableName(fmt.Sprint("t", i)))
	}
	registered := serviceRecorder{}
	m.registerServices(registered)
	unsent, err := registered["greptime.v1.meta.Router"].(metasrvpb.RouterServer).Route(t.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	if m.budget.LargeSlot.TryAcquire(1) {
		t.Error("the response has given up its slot before it was sent")
	}
	m.budget.ReleaseUnsent(unsent)
	ctx, cancel := context.WithTimeout(t.Context(), respond.LargeResponseReadTimeout/2)
	defer cancel()
	for range 2 {
		resp := &metasrvpb.RouteResponse{}
		if err := m.conn.Invoke(ctx, "/greptime.v1.meta.Router/Route", req, resp); err != nil || len(resp.GetTableRoutes()) != tables {
			t.Fatalf("got %d routes, %v", len(resp.GetTableRoutes()), err)
		}
		for _, table := range resp.GetTableRoutes() {
			for number, r := range table.GetRegionRoutes() {
				if r.GetRegion().GetId() != uint64(number) || len(r.GetFollowerPeerIndexes()) > 0 || r.GetLeaderPeerIndex() >= uint64(len(resp.GetPeers())) {
					t.Fatalf("region %d of a table is %v", number, r)
				}
			}
		}
	}
}

// A table that a GreptimeDB frontend names again and again must not be decoded each time.
func TestGreptimeRouteDecodesNoTables(t *testing.T) {
	const times = 1000
	m := startPrepared(t, func(*Server) {})
	m.lead(t)
	names := append(slices.Repeat([]*metasrvpb.TableName{createWide(t, m, "wide")}, times), tableName("missing"))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	resp := &metasrvpb.RouteResponse{}
	err := m.conn.Invoke(timeout(t), "/greptime.v1.meta.Router/Route", &metasrvpb.RouteRequest{TableNames: names}, resp)
	runtime.ReadMemStats(&after)
	if err != nil || len(resp.GetTableRoutes()) != 1 {
		t.Fatalf("got %d routes, %v", len(resp.GetTableRoutes()), err)
	}
	if each := (after.TotalAlloc - before.TotalAlloc) / times; each > 8*respond.ZeroCopyThresholdBytes {
		t.Errorf("each name took %d bytes, and the table has %d", each, proto.Size(resp))
	}
}

// serviceRecorder has the registered services by their names.
type serviceRecorder map[string]any

func (r serviceRecorder) RegisterService(desc *grpc.ServiceDesc, service any) {
	r[desc.ServiceName] = service
}
