package datanode_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// wideRowCluster is a cluster with very large rows. So a few rows are enough for large replicas and
// long logs.
type wideRowCluster struct {
	*leasedCluster
	// want has the columns t and v of all rows.
	want [][]any
}

// write writes one row of the given size.
func (c *wideRowCluster) write(bytes int) {
	c.t.Helper()
	i := len(c.want)
	request := &tsdbpb.WriteRequest{
		WriteId: fmt.Append(nil, i), Rows: rows(c.t, []any{strings.Repeat("x", bytes), int64(i), float64(i)}),
	}
	eventually(c.t, "a wide write", func() bool {
		id, _ := c.leader()
		request.Route = c.route(id)
		_, err := c.nodes[id].Write(c.t.Context(), request)
		return err == nil
	})
	c.want = append(c.want, []any{int64(i), float64(i)})
}

// expect waits until the given nodes return all rows.
func (c *wideRowCluster) expect(ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		eventually(c.t, fmt.Sprintf("all rows of node %d", id), func() bool {
			got, err := c.nodes[id].query(c.t, &tsdbpb.QueryRequest{
				Route: c.route(id), Columns: []string{"t", "v"}, Order: []*tsdbpb.Order{{Column: "t"}},
			})
			return err == nil && gocmp.Equal(c.want, got)
		})
	}
}

// add asks metasrv to add a replica on a node.
func (c *leasedCluster) add(id uint64) {
	c.t.Helper()
	var node *metasrvpb.Node
	eventually(c.t, "the node keeps leases", func() bool {
		response, err := c.Cluster().GetNode(c.t.Context(), &metasrvpb.GetNodeRequest{NodeId: id})
		node = response.GetNode()
		return err == nil && node.GetInfo().GetKeepsLeases()
	})
	c.change(&storagepb.RegionChange{Change: &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{
		NodeId: id, Incarnation: node.GetIncarnation(),
	}}})
}

// TestCopyBreaksOff breaks the connection in the middle of a copy. The next copy must be complete.
func TestCopyBreaksOff(t *testing.T) { simulated(t, testCopyBreaksOff) }

func testCopyBreaksOff(t *testing.T) {
	c := &wideRowCluster{leasedCluster: startLeased(t, 2, 1)} // a leader without followers keeps no log
	for range 8 {
		c.write(1 << 20)
	}
	first, _ := c.leader()
	second := 3 - first
	c.gates[second].cutAfter(4 << 20)
	c.add(second)
	c.awaitInSync(first, second)
	if c.gates[second].belowLimit() {
		t.Error("nothing broke: the replica was not copied")
	}
	c.expect(first, second)
	c.elect(second)
	c.write(1)
	c.expect(first, second)
	for id, n := range c.nodes {
		if left := leftovers(t, n); len(left) > 0 {
			t.Errorf("node %d has left %v", id, left)
		}
	}
}

// TestEmptyDisk restarts a datanode with the same id and an empty disk. The datanode must not serve
// its former replicas, and the region continues without it. A new replica on the node gets all
// rows.
func TestEmptyDisk(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"follower", "region leader"} {
		t.Run(name, func(t *testing.T) { simulated(t, func(t *testing.T) { testEmptyDisk(t, name) }) })
	}
}

func testEmptyDisk(t *testing.T, role string) {
	c := startLeased(t, 2, 1)
	var want [][]any
	write := func() {
		t.Helper()
		want = append(want, row(len(want), 1))
		c.write(fmt.Sprint(len(want)), len(want)-1, 1)
	}
	// A leader without followers keeps no log, so a replica without this row needs a copy.
	write()
	stays, _ := c.leader()
	lost := 3 - stays
	c.add(lost)
	c.awaitInSync(stays, lost)
	write()
	if role == "region leader" {
		stays, lost = lost, stays
	}
	before := c.route(lost)
	n := c.nodes[lost]
	n.stop(t)
	if err := errors.Join(os.RemoveAll(n.config.DataDir), os.Mkdir(n.config.DataDir, 0o750)); err != nil {
		t.Fatal(err)
	}
	n = start(t, n.config)
	c.nodes[lost] = n
	c.gates[lost].leadTo(n.addr)
	n.awaitServing(t)
	_, err := n.query(t, &tsdbpb.QueryRequest{Route: before, Columns: []string{"t"}})
	if e, ok := routing.FromError(err); !ok || uint64(e.Replica) == before.GetReplicaId() {
		t.Errorf("a query of the replica that is lost: %v, want INVALID_ROUTE", err)
	}
	write()
	eventually(t, "the replica that is lost is removed", func() bool { return len(c.info().GetReplicas()) == 1 })
	c.expect(want, stays)
	c.add(lost)
	c.awaitInSync(stays, lost)
	c.expect(want, stays, lost)
	c.elect(lost)
	write()
	c.expect(want, stays, lost)
}

// hangingFollower is a follower that needs a copy. Its proxy blocks when the copy begins, as if the
// datanode hung.
type hangingFollower struct {
	tsdbpb.UnimplementedDatanodeServer
	gate *gate
	once sync.Once
}

func (h *hangingFollower) Replicate(context.Context, *tsdbpb.ReplicateRequest) (*tsdbpb.ReplicateResponse, error) {
	s, err := status.New(codes.FailedPrecondition, "it has diverged").WithDetails(
		&errdetails.ErrorInfo{Reason: "DIVERGED", Domain: routing.Domain})
	if err != nil {
		return nil, err
	}
	return nil, s.Err()
}

func (h *hangingFollower) Install(stream grpc.ClientStreamingServer[tsdbpb.InstallRequest, tsdbpb.InstallResponse]) error {
	h.once.Do(h.gate.close)
	<-stream.Context().Done()
	return stream.Context().Err()
}

// TestHungPeers checks that a datanode gives up a copy if the other datanode hangs and its
// connection stays open. Otherwise, a few such copies would occupy all slots, and temporary files
// would stay.
func TestHungPeers(t *testing.T) {
	t.Parallel()
	t.Run("receiver", func(t *testing.T) { simulated(t, testHungReceiver) })
	t.Run("sender", func(t *testing.T) { simulated(t, testHungSender) })
}

func testHungReceiver(t *testing.T) {
	m := startMetasrv(t)
	n := startAll(t, m, 1)[0]
	createAll(t, schema("host", "t"), n)
	h := &hangingFollower{gate: newGate(t)}
	server := grpc.NewServer()
	tsdbpb.RegisterDatanodeServer(server, h)
	h.gate.leadTo(serve(t, server))
	config := regionConfig(3, 5, 10, 11)
	config.Replicas[1].Peer.Addr = h.gate.addr()
	m.tell(1, promote(config))
	eventually(t, "the copy", func() bool { return n.replica(t).GetConfVersion() == 5 })
	m.tell(1, nil)
	// The sender connects again after it has given up.
	eventually(t, "the sender has given up", func() bool { return h.gate.dialled() > 1 })
	h.gate.open()
}

func testHungSender(t *testing.T) {
	m := startMetasrv(t)
	n := startAll(t, m, 1)[0]
	m.tell(1, addLearner(regionConfig(3, 5, 10, 11), 11))
	eventually(t, "the replica is here", func() bool { return n.replica(t) != nil })
	m.tell(1, nil)
	g := newGate(t)
	g.leadTo(n.addr)
	conn := dial(t, g.addr())
	defer func() { _ = conn.Close() }()
	stream, err := tsdbpb.NewDatanodeClient(conn).Install(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	part := &tsdbpb.InstallRequest{Route: &tsdbpb.Route{RegionId: uint64(region), ReplicaId: 11, LeaderEpoch: 3}, Data: []byte("some")}
	if err := stream.Send(part); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the copy comes in", func() bool { return len(leftovers(t, n)) > 0 })
	g.close()
	eventually(t, "the receiver has given up", func() bool { return len(leftovers(t, n)) == 0 })
}
