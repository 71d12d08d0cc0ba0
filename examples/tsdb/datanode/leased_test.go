package datanode_test

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server"
)

// leasedCluster is a real metasrv member with datanodes behind gates. It has one table with one
// region.
type leasedCluster struct {
	*client.Client
	t      *testing.T
	member *server.Server
	nodes  map[uint64]*node
	gates  map[uint64]*gate
	region uint64
}

// startLeased starts the nodes and creates a table with the given number of replicas.
func startLeased(t *testing.T, nodes int, replicas uint32) *leasedCluster {
	t.Helper()
	member, _ := startMember(t, freeAddr())
	c := &leasedCluster{
		Client: startClient(t, member.GRPCAddr()), t: t, member: member, nodes: map[uint64]*node{}, gates: map[uint64]*gate{},
	}
	for i := range nodes {
		c.start(uint64(i + 1))
	}
	for _, n := range c.nodes {
		n.awaitServing(t)
	}
	// If a node registers before a new cluster has raised its version, metasrv records its leases
	// only with a later heartbeat.
	eventually(t, "metasrv knows that all nodes keep leases", func() bool {
		resp, err := c.Cluster().ListNodes(t.Context(), &metasrvpb.ListNodesRequest{})
		return err == nil && !slices.ContainsFunc(resp.GetNodes(), func(n *metasrvpb.Node) bool { return !n.GetKeepsLeases() })
	})
	c.create(replicas)
	return c
}

func (c *leasedCluster) start(id uint64) {
	c.t.Helper()
	g := newGate(c.t)
	c.gates[id] = g
	c.nodes[id] = start(c.t, datanode.Config{
		NodeID: metasrv.NodeID(id), Listen: freeAddr(), Advertise: g.addr(), Metasrv: []string{c.member.GRPCAddr()},
		DataDir: c.t.TempDir(), Logger: slog.New(slog.NewTextHandler(c.t.Output(), nil)).With("node", id),
	})
	g.leadTo(c.nodes[id].addr)
}

func (c *leasedCluster) create(replicas uint32) {
	c.t.Helper()
	response, err := c.Router().Create(c.t.Context(), &metasrvpb.CreateRequest{
		TableName: tableName("cpu"), Schema: schema("host", "t"), Replicas: replicas,
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: 1}}},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	planned := response.GetTableRoutes()[0]
	nodes, all := definitions(planned, response.GetPeers())
	commit := &metasrvpb.CommitTableRequest{TableId: planned.GetTable().GetId(), CreationToken: planned.GetCreationToken()}
	for i, d := range all {
		r, err := c.nodes[nodes[i]].CreateRegion(c.t.Context(), d)
		if err != nil {
			c.t.Fatal(err)
		}
		commit.Replicas = append(commit.Replicas, &metasrvpb.CreatedReplica{RegionId: d.GetRoute().GetRegionId(),
			ReplicaId: d.GetRoute().GetReplicaId(), NodeId: nodes[i], Incarnation: r.GetIncarnation()})
	}
	if _, err := c.Catalog().CommitTable(c.t.Context(), commit); err != nil {
		c.t.Fatal(err)
	}
	c.region = all[0].GetRoute().GetRegionId()
}

// info returns metasrv's description of the region.
func (c *leasedCluster) info() *metasrvpb.RegionInfo {
	c.t.Helper()
	response, err := c.Cluster().ListRegions(c.t.Context(), &metasrvpb.ListRegionsRequest{})
	if err != nil || len(response.GetRegions()) != 1 {
		c.t.Fatal(response, err)
	}
	return response.GetRegions()[0]
}

// on returns the replica on a node.
func (c *leasedCluster) on(id uint64) *metasrvpb.Replica {
	for _, r := range c.info().GetReplicas() {
		if r.GetPeer().GetId() == id {
			return r
		}
	}
	return &metasrvpb.Replica{}
}

// leader returns the nodes of the region leader and of the other replicas.
func (c *leasedCluster) leader() (leads uint64, followers []uint64) {
	for _, r := range c.info().GetReplicas() {
		if r.GetRole() == leader {
			leads = r.GetPeer().GetId()
		} else {
			followers = append(followers, r.GetPeer().GetId())
		}
	}
	return leads, followers
}

func (c *leasedCluster) awaitInSync(ids ...uint64) {
	c.t.Helper()
	eventually(c.t, fmt.Sprint("in sync: ", ids), func() bool {
		var set []uint64
		for _, r := range c.info().GetReplicas() {
			if r.GetInSync() {
				set = append(set, r.GetPeer().GetId())
			}
		}
		slices.Sort(set)
		slices.Sort(ids)
		return slices.Equal(set, ids)
	})
}

// route returns metasrv's route to the replica on a node.
func (c *leasedCluster) route(id uint64) *tsdbpb.Route {
	info := c.info()
	for _, r := range info.GetReplicas() {
		if r.GetPeer().GetId() == id {
			return &tsdbpb.Route{RegionId: c.region, ReplicaId: r.GetReplicaId(), LeaderEpoch: info.GetLeaderEpoch()}
		}
	}
	return &tsdbpb.Route{RegionId: c.region}
}

// write writes one row to the region leader. It retries until the write succeeds.
func (c *leasedCluster) write(write string, at int, v float64) {
	c.t.Helper()
	eventually(c.t, "write "+write, func() bool {
		id, _ := c.leader()
		if id == 0 || c.nodes[id].conn == nil {
			return false
		}
		_, err := c.nodes[id].Write(c.t.Context(), &tsdbpb.WriteRequest{Route: c.route(id), WriteId: []byte(write), Rows: rows(c.t, row(at, v))})
		return err == nil
	})
}

// writeToAll writes a row and waits until the replicas on all nodes are in sync. A follower leaves
// the in-sync set for a moment if a slow disk has delayed its creation.
func (c *leasedCluster) writeToAll(write string, at int, v float64) {
	c.t.Helper()
	c.write(write, at, v)
	c.awaitInSync(slices.Collect(maps.Keys(c.nodes))...)
}

// rowsOn returns the rows of the replica on a node, ordered by t.
func (c *leasedCluster) rowsOn(id uint64) ([][]any, error) {
	return c.nodes[id].query(c.t, &tsdbpb.QueryRequest{Route: c.route(id), Columns: []string{"host", "t", "v"},
		Order: []*tsdbpb.Order{{Column: "t"}}})
}

// expect waits until each of the given nodes returns exactly these rows.
func (c *leasedCluster) expect(want [][]any, ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		var got [][]any
		var err error
		deadline := time.Now().Add(time.Minute)
		for got, err = c.rowsOn(id); (err != nil || gocmp.Diff(want, got) != "") && time.Now().Before(deadline); got, err = c.rowsOn(id) {
			select {
			case <-time.After(20 * time.Millisecond):
			case <-c.t.Context().Done():
			}
		}
		if diff := gocmp.Diff(want, got); err != nil || diff != "" {
			c.t.Errorf("node %d: %v %s", id, err, diff)
		}
	}
}

// change submits a change of the region to metasrv.
func (c *leasedCluster) change(change *storagepb.RegionChange) {
	c.t.Helper()
	eventually(c.t, "a change of the region", func() bool {
		info := c.info()
		change.RegionId, change.LeaderEpoch, change.ConfVersion = c.region, info.GetLeaderEpoch(), info.GetConfVersion()
		out, err := c.member.Node().Propose(c.t.Context(), state.Proposal{
			Kind:    storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS,
			Payload: &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{change}},
		})
		if err != nil {
			c.t.Fatal(err)
		}
		result := &storagepb.ChangeRegionsResult{}
		if err := out.Decode(result); err != nil {
			c.t.Fatal(err)
		}
		refusal := result.GetResults()[0].GetRefusal()
		// A follower on a slow disk may have left the in-sync set for a moment.
		passing := []string{metasrv.ErrRegionChanged.Reason, metasrv.ErrReplicaNotInSync.Reason}
		if refusal != nil && !slices.Contains(passing, refusal.GetReason()) {
			c.t.Fatal(refusal)
		}
		return refusal == nil
	})
}

func (c *leasedCluster) elect(id uint64) {
	c.t.Helper()
	c.change(&storagepb.RegionChange{Change: &storagepb.RegionChange_Elect{Elect: &storagepb.ElectReplica{ReplicaId: c.on(id).GetReplicaId()}}})
}

// TestFailover ends a datanode. Another datanode then takes writes for the region and has all
// acknowledged rows. The first datanode returns as a follower.
func TestFailover(t *testing.T) { simulated(t, testFailover) }

func testFailover(t *testing.T) {
	c := startLeased(t, 3, 3)
	c.writeToAll("1", 1, 1)
	first, others := c.leader()
	c.nodes[first].stop(t)
	c.write("2", 2, 2)
	second, _ := c.leader()
	if second == first || c.info().GetLeaderEpoch() < 2 {
		t.Fatalf("node %d leads in epoch %d", second, c.info().GetLeaderEpoch())
	}
	c.expect([][]any{row(1, 1), row(2, 2)}, others...)
	c.nodes[first] = start(t, c.nodes[first].config)
	c.gates[first].leadTo(c.nodes[first].addr)
	c.awaitInSync(1, 2, 3)
	c.expect([][]any{row(1, 1), row(2, 2)}, 1, 2, 3)
}

// TestWriteAwaitsLeadership checks a write that arrives before its node has learned that it leads.
// The write must not be refused.
func TestWriteAwaitsLeadership(t *testing.T) { simulated(t, testWriteAwaitsLeadership) }

func testWriteAwaitsLeadership(t *testing.T) {
	c := startLeased(t, 2, 2)
	c.writeToAll("0", 1, 1)
	_, others := c.leader()
	next := others[0]
	request := &tsdbpb.WriteRequest{Route: c.route(next), WriteId: []byte("1"), Rows: rows(t, row(1, 1))}
	request.Route.LeaderEpoch++
	written := make(chan error, 1)
	go func() {
		_, err := c.nodes[next].Write(t.Context(), request)
		written <- err
	}()
	select {
	case err := <-written:
		t.Fatalf("responded before the election: %v", err)
	case <-time.After(50 * time.Millisecond):
	}
	c.elect(next)
	if err := <-written; err != nil {
		t.Errorf("a write that came before the election: %v", err)
	}
}

// TestTailIsTakenBack checks a write that the region leader stored but could not acknowledge.
// Another replica without this write is elected. The old leader can't write any more. It becomes a
// follower and undoes the write.
func TestTailIsTakenBack(t *testing.T) { simulated(t, testTailIsTakenBack) }

func testTailIsTakenBack(t *testing.T) {
	c := startLeased(t, 2, 2)
	c.writeToAll("1", 1, 1)
	old, others := c.leader()
	next := others[0]
	before := c.route(next)
	request := &tsdbpb.WriteRequest{Route: c.route(old), WriteId: []byte("lost"), Rows: rows(t, row(1, 9))}
	c.gates[next].close()
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	written := make(chan error, 1)
	go func() {
		_, err := c.nodes[old].Write(ctx, request)
		written <- err
	}()
	eventually(t, "the old leader has the row that is not acknowledged", func() bool {
		got, err := c.rowsOn(old)
		return err == nil && len(got) == 1 && got[0][2] == 9.0
	})
	giveUp()
	if err := <-written; status.Code(err) != codes.Canceled {
		t.Fatalf("a write while the follower hangs: %v, want it to wait", err)
	}
	c.elect(next)
	// Before that, the new leader would still accept the write from the old leader.
	eventually(t, "the new leader knows of its epoch", func() bool {
		s, err := c.nodes[next].Status(t.Context(), &tsdbpb.StatusRequest{})
		return err == nil && s.GetReplicas()[0].GetLeaderEpoch() == 2
	})
	c.gates[next].open()
	c.write("2", 2, 2)
	c.awaitInSync(old, next)
	c.expect([][]any{row(1, 1), row(2, 2)}, old, next)

	// Messages and writes of the former leader are refused.
	_, err := c.nodes[next].Replicate(t.Context(), &tsdbpb.ReplicateRequest{Route: before,
		Previous: &tsdbpb.Position{Epoch: 1, Seq: 1},
		Records:  []*tsdbpb.LogRecord{{Seq: 2, Epoch: 1, WriteId: []byte("late"), Rows: rows(t, row(3, 3))}}})
	if e, ok := routing.FromError(err); !ok || e.LeaderEpoch != 2 {
		t.Errorf("a message of the former leader: %v, want INVALID_ROUTE", err)
	}
	now := c.route(old)
	now.LeaderEpoch = 2
	_, err = c.nodes[old].Write(t.Context(), &tsdbpb.WriteRequest{Route: now, WriteId: []byte("x"), Rows: rows(t, row(3, 3))})
	if _, ok := routing.FromError(err); !ok {
		t.Errorf("a write to the former leader: %v, want INVALID_ROUTE", err)
	}
	c.expect([][]any{row(1, 1), row(2, 2)}, old, next)
}

// TestInSyncSet checks that a hanging follower leaves the in-sync set and is not read. Then writes
// continue. When the follower responds again, it gets the missing writes and returns to the set.
// TestFollowerLeavesSoonAfterASlowWrite checks how long the writes wait.
func TestInSyncSet(t *testing.T) { simulated(t, testInSyncSet) }

func testInSyncSet(t *testing.T) {
	c := startLeased(t, 3, 3)
	c.writeToAll("1", 1, 1)
	leads, others := c.leader()
	c.gates[others[0]].close()
	c.write("2", 2, 2)
	c.awaitInSync(leads, others[1])
	eventually(t, "the node knows that it is not in sync", func() bool {
		_, err := c.rowsOn(others[0])
		_, refused := routing.FromError(err)
		return refused && strings.Contains(err.Error(), "not in sync")
	})
	c.expect([][]any{row(1, 1), row(2, 2)}, leads, others[1])
	c.gates[others[0]].open()
	c.awaitInSync(1, 2, 3)
	c.expect([][]any{row(1, 1), row(2, 2)}, 1, 2, 3)
}

// TestLearner adds a replica while writes continue. The replica is built from a copy and the log
// after it. It joins the in-sync set, and it can lead the region.
func TestLearner(t *testing.T) { simulated(t, testLearner) }

func testLearner(t *testing.T) {
	c := startLeased(t, 2, 1)
	var want [][]any
	write := func(i int) {
		c.write(fmt.Sprint(i), i, float64(i))
		want = append(want, row(i, float64(i)))
	}
	for i := range 50 {
		write(i)
	}
	first, _ := c.leader()
	second := 3 - first
	c.gates[second].shutAfter(4 << 10)
	c.add(second)
	eventually(t, "the copy is under way", func() bool { return !c.gates[second].belowLimit() })
	for range 5 { // these rows are not in the copy
		write(len(want))
	}
	c.gates[second].open()
	eventually(t, "the learner is in sync", func() bool {
		write(len(want))
		return c.on(second).GetInSync()
	})
	c.expect(want, first, second)
	c.elect(second)
	write(len(want))
	c.expect(want, first, second)
	for id, n := range c.nodes {
		if left := leftovers(t, n); len(left) > 0 {
			t.Errorf("node %d has left %v", id, left)
		}
	}
}

// reasonOf returns the reason in a datanode's error.
func reasonOf(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

// TestNoLease checks that nothing is written without a lease. If the lease ends during a write, the
// outcome of the write is unknown.
func TestNoLease(t *testing.T) { simulated(t, testNoLease) }

func testNoLease(t *testing.T) {
	m := startMetasrv(t)
	m.grant(0)
	nodes := startAll(t, m, 1)
	g := newGate(t)
	hung := config(t, m, 2)
	hung.Advertise = g.addr()
	nodes = append(nodes, start(t, hung))
	m.registered(t, nodes[1])
	g.leadTo(nodes[1].addr)
	advertised := nodes[1].addr
	nodes[1].addr = g.addr()
	createAll(t, schema("host", "t"), nodes...)
	nodes[1].addr = advertised
	_, err := nodes[0].write(t, "1", row(1, 1))
	if status.Code(err) != codes.Unavailable || reasonOf(err) != metasrv.ErrNoLease.Reason {
		t.Errorf("without a lease: %v", err)
	}
	m.grant(shortLease)
	nodes[0].mustWrite(t, "2", row(2, 2))
	eventually(t, "the row of the write that had a lease alone", func() bool {
		got, err := nodes[0].query(t, &tsdbpb.QueryRequest{Route: route(0), Columns: []string{"t"}})
		return err == nil && len(got) == 1 && got[0][0] == int64(2)
	})
	g.close()
	ended := make(chan error, 1)
	go func() {
		_, err := nodes[0].write(t, "3", row(3, 3))
		ended <- err
	}()
	eventually(t, "stored on the leader", func() bool {
		got, err := nodes[0].query(t, &tsdbpb.QueryRequest{Route: route(0), Columns: []string{"t"}})
		return err == nil && len(got) == 2
	})
	m.grant(0)
	nodes[0].awaitNoLease(t)
	g.open()
	if err := <-ended; status.Code(err) != codes.Unavailable || reasonOf(err) != metasrv.ErrOutcomeUnknown.Reason {
		t.Errorf("the lease ended under way: %v, want OUTCOME_UNKNOWN", err)
	}
	nodes[1].expect(t, 1, row(2, 2), row(3, 3))
}
