package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/certs/rpc"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// waitLimit is the longest time that a test waits for a condition. Only a failing test waits so
// long, even on a busy machine.
const waitLimit = time.Minute

// testMemberServer is a running member with a client connection.
type testMemberServer struct {
	*Server
	node *testNode
	conn *grpc.ClientConn
}

func testConfig(t testing.TB) Config {
	t.Helper()
	cfg := Default()
	cfg.NodeID, cfg.DataDir = testMember, t.TempDir()
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.Logger = slog.New(slog.DiscardHandler)
	// Test datanodes send heartbeats only when a test asks for them. They must not become suspect
	// on a busy machine.
	cfg.SuspectAfter, cfg.DownAfter = 2*waitLimit, 4*waitLimit
	cfg.RepairAfter = 0 // no repairs, so that lost replicas stay lost
	return cfg
}

// startMember starts a member that knows no metasrv leader.
func startMember(t *testing.T, change ...func(*Config)) *testMemberServer {
	t.Helper()
	return startPrepared(t, func(*Server) {}, change...)
}

// startPrepared is like startMember, but first calls prepare before the member serves.
func startPrepared(t testing.TB, prepare func(*Server), change ...func(*Config)) *testMemberServer {
	t.Helper()
	cfg := testConfig(t)
	for _, c := range change {
		c(&cfg)
	}
	m := &testMemberServer{}
	s, err := start(cfg, func(s *Server) (Node, error) {
		m.node = newTestNode(s)
		prepare(s)
		return m.node, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	m.Server = s
	secured := insecure.NewCredentials()
	if !cfg.TLS.IsZero() {
		secured = rpc.Client(certstest.Open(t, cfg.TLS))
	}
	conn, err := grpc.NewClient(s.GRPCAddr(), grpc.WithTransportCredentials(secured), grpc.WithContextDialer(cfg.Network.Dial))
	if err != nil {
		t.Fatal(err)
	}
	m.conn = conn
	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
		if err := s.Close(); err != nil && m.node.Err() == nil {
			t.Error(err)
		}
	})
	return m
}

// startLeader starts a member that is the metasrv leader and ready.
func startLeader(t *testing.T, change ...func(*Config)) *testMemberServer {
	t.Helper()
	m := startMember(t, change...)
	m.lead(t)
	return m
}

// simulateLeader is like startLeader, but the member and the test run in simulated time.
func simulateLeader(t *testing.T, test func(*testing.T, *testMemberServer), change ...func(*Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		m := startLeader(t, append(change, inMemory)...)
		synctest.Wait() // the duties note the time at their start, before a test advances it
		test(t, m)
	})
}

func (m *testMemberServer) lead(t testing.TB) {
	t.Helper()
	m.node.lead(t)
	if err := m.WaitReady(timeout(t)); err != nil {
		t.Fatal(err)
	}
}

// startFollower starts a member that knows another member as the metasrv leader.
func startFollower(t *testing.T, change ...func(*Config)) *testMemberServer {
	t.Helper()
	m := startMember(t, change...)
	m.node.follow(otherMember())
	return m
}

func (m *testMemberServer) router() metasrvpb.RouterClient { return metasrvpb.NewRouterClient(m.conn) }
func (m *testMemberServer) catalog() metasrvpb.CatalogClient {
	return metasrvpb.NewCatalogClient(m.conn)
}
func (m *testMemberServer) store() metasrvpb.StoreClient { return metasrvpb.NewStoreClient(m.conn) }
func (m *testMemberServer) cluster() metasrvpb.ClusterClient {
	return metasrvpb.NewClusterClient(m.conn)
}

// timeout returns a context that ends after waitLimit.
func timeout(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	t.Cleanup(cancel)
	return ctx
}

// eventually waits until a condition is true.
var eventually = testwait.Poller{Timeout: waitLimit, Interval: time.Millisecond}.Until

// contains reports whether a text contains all parts.
func contains(text string, parts ...string) bool {
	return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) })
}

// refusal has the parts of an error that a client sees.
type refusal struct {
	Code   codes.Code
	Reason string
	Field  string
	Retry  bool
	Leader string // address in the NotLeader detail
}

func refusalOf(err error) refusal {
	s := status.Convert(err)
	r := refusal{Code: s.Code()}
	for _, detail := range s.Details() {
		switch d := detail.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == rpcerr.Domain {
				r.Reason = d.GetReason()
			}
		case *errdetails.BadRequest:
			r.Field = d.GetFieldViolations()[0].GetField()
		case *errdetails.RetryInfo:
			r.Retry = d.GetRetryDelay().AsDuration() > 0
		case *metasrvpb.NotLeader:
			r.Leader = d.GetLeader().GetGrpcAddr()
		}
	}
	return r
}

// revisionOf returns the revision in an error, or 0 if there is none.
func revisionOf(err error) uint64 {
	for _, detail := range status.Convert(err).Details() {
		if d, ok := detail.(*metasrvpb.RevisionInfo); ok {
			return d.GetRevision()
		}
	}
	return 0
}

func wantRefusal(t *testing.T, err error, want refusal) {
	t.Helper()
	if got := refusalOf(err); got != want {
		t.Errorf("refused with %+v (%v), want %+v", got, err, want)
	}
}

// wantWaited checks that a call has waited until its deadline.
func wantWaited(t *testing.T, what string, err error) {
	t.Helper()
	if status.Code(err) != codes.DeadlineExceeded && !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("%s did not wait until its deadline: %v", what, err)
	}
}

// testDatanode is an open heartbeat stream, on which a test sends each message itself. Package
// regionsim has the datanode that follows instructions.
type testDatanode struct {
	id          uint64
	incarnation uint64
	sequence    uint64
	// storage is the UUID of the node's storage. nonce is the registration nonce of the process, or
	// 0 to use the node's id.
	storage     string
	nonce       uint64
	keepsLeases bool
	abilities   []metasrvpb.Ability
	stream      grpc.BidiStreamingClient[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse]
}

// addDatanode registers a datanode, which then counts as live.
func (m *testMemberServer) addDatanode(t testing.TB, id uint64, prepare ...func(*testDatanode)) *testDatanode {
	t.Helper()
	stream, err := metasrvpb.NewHeartbeatClient(m.conn).Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	d := &testDatanode{id: id, stream: stream}
	for _, f := range prepare {
		f(d)
	}
	d.incarnation = d.beat(t).GetIncarnation()
	return d
}

// successor ends the stream of a datanode. It returns the next process of the node, which has the
// given storage and has sent no heartbeat yet.
func (d *testDatanode) successor(t *testing.T, m *testMemberServer, storage string) *testDatanode {
	t.Helper()
	if err := d.stream.CloseSend(); err != nil {
		t.Fatal(err)
	}
	for err := error(nil); err == nil; {
		_, err = d.stream.Recv()
	}
	stream, err := metasrvpb.NewHeartbeatClient(m.conn).Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return &testDatanode{id: d.id, stream: stream, storage: storage, nonce: d.nonce + 1000}
}

// beat sends a full report of the replicas and returns the response.
func (d *testDatanode) beat(t testing.TB, replicas ...*metasrvpb.RegionStat) *metasrvpb.HeartbeatResponse {
	t.Helper()
	d.sequence++
	req := &metasrvpb.HeartbeatRequest{
		Peer: &metasrvpb.Peer{Id: d.id, Addr: fmt.Sprintf("127.0.0.1:%d", d.id)},
		Node: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, RegistrationNonce: cmp.Or(d.nonce, d.id), StorageUuid: d.storage,
			Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000}, KeepsLeases: d.keepsLeases, Abilities: d.abilities,
		},
		NodeStat:    &metasrvpb.NodeStat{Rcus: 3, Wcus: 4},
		Sequence:    d.sequence,
		Incarnation: d.incarnation,
		FullReport:  true,
		RegionStats: replicas,
	}
	if err := d.stream.Send(req); err != nil {
		t.Fatal(err)
	}
	resp, err := d.stream.Recv()
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// startReal starts a cluster of one member, with a real log and disk.
func startReal(t testing.TB, cfg Config) *testMemberServer {
	t.Helper()
	s, err := Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(s.GRPCAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	eventually(t, "the member leads and is ready", func() bool { return s.member.RequireLeader() == nil })
	return &testMemberServer{Server: s, conn: conn}
}
