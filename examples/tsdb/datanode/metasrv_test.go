package datanode_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// shortLease is the lease in tests that wait for its end.
const shortLease = 1500 * time.Millisecond

// metasrvScript is a fake metasrv member that responds to heartbeats. Unlike a real member, it can
// report any registration as stale and can drop replicas that it never placed.
type metasrvScript struct {
	metasrvpb.UnimplementedHeartbeatServer
	addr string

	mu          sync.Mutex
	changed     chan struct{} // closed at every heartbeat
	cluster     uint64
	incarnation uint64
	last        map[uint64]*metasrvpb.HeartbeatRequest // by node
	full        map[uint64]*metasrvpb.HeartbeatRequest // the last full report, by node
	rcus, wcus  uint64                                 // the sums of all reports
	nodes       map[uint64]*metasrvpb.NodeInfo
	replies     []*metasrvpb.InstructionReply
	told        map[uint64]*metasrvpb.Instruction // sent with each heartbeat response, by node
	stale       bool
	streams     uint64        // the number of heartbeat streams so far
	lease       time.Duration // granted to all nodes for all their regions
}

func startMetasrv(t *testing.T) *metasrvScript {
	t.Helper()
	m := &metasrvScript{
		changed: make(chan struct{}), cluster: 77, incarnation: 100,
		last: map[uint64]*metasrvpb.HeartbeatRequest{}, nodes: map[uint64]*metasrvpb.NodeInfo{},
		full: map[uint64]*metasrvpb.HeartbeatRequest{}, told: map[uint64]*metasrvpb.Instruction{}, lease: time.Minute,
	}
	server := grpc.NewServer()
	metasrvpb.RegisterHeartbeatServer(server, m)
	m.addr = serve(t, server)
	return m
}

func (m *metasrvScript) AskLeader(context.Context, *metasrvpb.AskLeaderRequest) (*metasrvpb.AskLeaderResponse, error) {
	return &metasrvpb.AskLeaderResponse{Leader: &metasrvpb.Peer{Addr: m.addr}}, nil
}

func (m *metasrvScript) Heartbeat(
	stream grpc.BidiStreamingServer[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse],
) error {
	m.mu.Lock()
	m.streams++
	m.mu.Unlock()
	for {
		request, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		response, err := m.beat(request)
		if err != nil {
			return err
		}
		if err := stream.Send(response); err != nil {
			return err
		}
	}
}

func (m *metasrvScript) beat(request *metasrvpb.HeartbeatRequest) (*metasrvpb.HeartbeatResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.stale {
		s, err := status.New(codes.FailedPrecondition, "stale").WithDetails(
			&errdetails.ErrorInfo{Reason: metasrv.ErrStaleIncarnation.Reason, Domain: "metasrv"})
		if err != nil {
			return nil, err
		}
		return nil, s.Err()
	}
	id := request.GetPeer().GetId()
	response := &metasrvpb.HeartbeatResponse{
		Header: &metasrvpb.ResponseHeader{ClusterId: m.cluster}, Sequence: request.GetSequence(), Incarnation: request.GetIncarnation(), HeartbeatIntervalMs: 50,
	}
	if response.GetIncarnation() == 0 {
		m.incarnation++
		response.Incarnation = m.incarnation
	}
	if request.Digest != nil {
		response.Digest, response.LeaseMs = request.Digest, uint64(m.lease.Milliseconds())
	}
	if request.GetNode() != nil {
		m.nodes[id] = request.GetNode()
	}
	if i := m.told[id]; i != nil {
		data, err := proto.Marshal(i)
		if err != nil {
			return nil, err
		}
		response.Payload = [][]byte{data}
	}
	m.last[id] = request
	if request.GetFullReport() {
		m.full[id] = request
	}
	for _, r := range request.GetRegionStats() {
		m.rcus, m.wcus = m.rcus+r.GetRcus(), m.wcus+r.GetWcus()
	}
	m.replies = append(m.replies, request.GetInstructionReplies()...)
	close(m.changed)
	m.changed = make(chan struct{})
	return response, nil
}

// await waits until done returns true after a heartbeat. done may read m.
func (m *metasrvScript) await(t *testing.T, what string, done func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		m.mu.Lock()
		ok, changed := done(), m.changed
		m.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("%s: %v", what, ctx.Err())
		}
	}
}

// tell sends an instruction to a node with each heartbeat response from now on.
func (m *metasrvScript) tell(node uint64, i *metasrvpb.Instruction) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.told[node] = i
}

func (m *metasrvScript) drop(node uint64, d *metasrvpb.DropRegion) {
	m.tell(node, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_DropRegion{DropRegion: d}})
}

// grant sets the length of the leases that all nodes get from now on. 0 means no leases.
func (m *metasrvScript) grant(lease time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lease = lease
}

// anyPort is a network that resolves the name of a listener, and chooses its port.
type anyPort struct{ datanode.Network }

func (n anyPort) Listen(string) (net.Listener, error) { return n.Network.Listen(freeAddr()) }

// TestHostNameIsRegistered checks that a datanode registers the host name that it listens on. The
// name may get another IP address later.
func TestHostNameIsRegistered(t *testing.T) { simulated(t, testHostNameIsRegistered) }

func testHostNameIsRegistered(t *testing.T) {
	m := startMetasrv(t)
	c := config(t, m, 1)
	c.Listen, c.Network = "localhost:0", anyPort{network(t)}
	m.registered(t, start(t, c))
	m.mu.Lock()
	defer m.mu.Unlock()
	addr := m.last[1].GetPeer().GetAddr()
	if host, port, err := net.SplitHostPort(addr); err != nil || host != "localhost" || port == "0" {
		t.Errorf("registered at %s", addr)
	}
}
