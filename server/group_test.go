package server

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// testGroupNode is a node of group g. When it is elected, it begins to write with its next
// heartbeat.
type testGroupNode struct {
	*testDatanode
	status *metasrvpb.GroupStatus
	// others are the nodes that it reports as in sync while it is the writer.
	others []uint64
}

func (m *testMemberServer) addGroupNode(t *testing.T, id uint64, others ...uint64) *testGroupNode {
	t.Helper()
	stream, err := metasrvpb.NewHeartbeatClient(m.conn).Heartbeat(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	n := &testGroupNode{testDatanode: &testDatanode{id: id, stream: stream}, others: others}
	n.beat(t)
	return n
}

func (n *testGroupNode) beat(t *testing.T) {
	t.Helper()
	n.sequence++
	req := &metasrvpb.HeartbeatRequest{
		Peer: &metasrvpb.Peer{Id: n.id, Addr: fmt.Sprintf("127.0.0.1:%d", n.id)}, Sequence: n.sequence, Incarnation: n.incarnation,
		Node:  &metasrvpb.NodeInfo{RegistrationNonce: cmp.Or(n.nonce, n.id), KeepsLeases: true, StorageUuid: cmp.Or(n.storage, fmt.Sprint(n.id)), Group: "g"},
		Group: &metasrvpb.GroupReport{Epoch: n.status.GetEpoch(), Version: n.status.GetVersion()}, FullReport: true,
	}
	if n.status.GetWriter().GetId() == n.id && !n.status.GetHandingOver() {
		req.IsLeader = true
		for _, id := range n.others {
			req.ReplicaStats = append(req.ReplicaStats, &metasrvpb.ReplicaStat{Peer: &metasrvpb.Peer{Id: id}, InSync: true})
		}
	}
	if err := n.stream.Send(req); err != nil {
		t.Fatal(err)
	}
	for {
		resp, err := n.stream.Recv()
		if err != nil {
			t.Fatal(err)
		}
		n.incarnation = resp.GetIncarnation()
		if resp.GetGroup().GetVersion() >= n.status.GetVersion() {
			n.status = resp.GetGroup()
		}
		if resp.GetSequence() == n.sequence {
			return
		}
	}
}

func shortLeases(c *Config) {
	c.HeartbeatInterval, c.RegionLease = 50*time.Millisecond, 200*time.Millisecond
}

// mutates returns the writer of the regions of table t, and the number of nodes that only read. It
// fails if the regions differ.
func (m *testMemberServer) mutates(t *testing.T) (writer uint64, readers int) {
	t.Helper()
	resp, err := m.router().Route(timeout(t), &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName("t")}})
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range resp.GetTableRoutes()[0].GetRegionRoutes() {
		leader := resp.GetPeers()[r.GetLeaderPeerIndex()].GetId()
		if writer != 0 && writer != leader {
			return 0, 0
		}
		writer, readers = leader, len(r.GetFollowerPeerIndexes())
	}
	return writer, readers
}

// Routes must name the writer of a group as the leader, and the group's other nodes as followers.
// This must hold after a change of the writer, and under the next metasrv leader.
func TestRoutesNameTheWriterOfAGroup(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		_, err := m.router().Create(timeout(t), createRequest("t", func(r *metasrvpb.CreateRequest) { r.Group = "g" }))
		wantRefusal(t, err, refusal{Code: codes.NotFound, Reason: "GROUP_NOT_FOUND"})
		nodes := []*testGroupNode{m.addGroupNode(t, 1, 2, 3), m.addGroupNode(t, 2, 3), m.addGroupNode(t, 3)}
		_, err = m.router().Create(timeout(t), createRequest("t"))
		// The group has no writer yet.
		wantRefusal(t, err, refusal{Code: codes.FailedPrecondition, Reason: "TOO_FEW_DATANODES"})
		eventually(t, "node 1 has the lease", func() bool {
			for _, n := range nodes {
				n.beat(t)
			}
			return nodes[0].status.GetLeaseMs() == 200
		})
		eventually(t, "all are in sync", func() bool {
			nodes[0].beat(t)
			for _, memberID := range nodes[0].status.GetMembers() {
				if !memberID.GetInSync() {
					return false
				}
			}
			return true
		})
		created, err := m.router().Create(timeout(t), createRequest("t"))
		if err != nil {
			t.Fatal(err)
		}
		m.commit(t, created, nodes[0].testDatanode, nodes[1].testDatanode, nodes[2].testDatanode)
		if writer, readers := m.mutates(t); writer != 1 || readers != 2 {
			t.Fatalf("node %d writes, %d are read only", writer, readers)
		}

		// Node 1 sends no more heartbeats.
		eventually(t, "node 2 writes", func() bool {
			nodes[1].beat(t)
			nodes[2].beat(t)
			writer, readers := m.mutates(t)
			return writer == 2 && readers == 2 && nodes[1].status.GetLeaseMs() > 0
		})
		nodes[0].beat(t)
		if nodes[0].status.GetWriter().GetId() != 2 || nodes[0].status.GetLeaseMs() != 0 {
			t.Errorf("the old writer is told %v", nodes[0].status)
		}
		if _, err := m.cluster().ElectGroupWriter(timeout(t), &metasrvpb.ElectGroupWriterRequest{Group: "g", NodeId: 1}); refusalOf(err).Reason != "NODE_NOT_IN_SYNC" {
			t.Errorf("a node that is not in sync: %v", err)
		}

		// The writer hands over to node 3. The next metasrv leader must complete the handover. Only
		// node 3 sends heartbeats.
		nodes[1].beat(t)
		if _, err := m.cluster().ElectGroupWriter(timeout(t), &metasrvpb.ElectGroupWriterRequest{Group: "g", NodeId: 3}); err != nil {
			t.Fatal(err)
		}
		m.node.follow(nil)
		m.lead(t)
		third := m.addGroupNode(t, 3)
		eventually(t, "node 3 writes", func() bool {
			third.beat(t)
			writer, readers := m.mutates(t)
			return writer == 3 && readers == 2 && third.status.GetLeaseMs() > 0
		})
		resp, err := m.cluster().ListGroups(timeout(t), &metasrvpb.ListGroupsRequest{})
		if err != nil || len(resp.GetGroups()) != 1 {
			t.Fatalf("groups are %v, %v", resp.GetGroups(), err)
		}
		if g := resp.GetGroups()[0]; !g.GetWriting() || g.GetStatus().GetWriter().GetId() != 3 || g.GetLeaseLeftMs() == 0 || g.GetProblem() != "" {
			t.Errorf("the group is %v", g)
		}
	}, shortLeases)
}

// The writer of a group is silent. It must not be treated as a node without leases. If another node
// of the group is live, that node must become the writer.
func TestSilentWriterOfAGroup(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		m.configure(t, &metasrvpb.ConfigureRequest{Change: &metasrvpb.ConfigureRequest_MaxFailedPercent{MaxFailedPercent: 100}})
		regions, _ := groupOnTable(t, m) // its nodes send no more heartbeats
		eventually(t, "the regions' problem is that of the group", func() bool {
			resp, err := m.cluster().ListRegions(timeout(t), &metasrvpb.ListRegionsRequest{OnlyProblems: true})
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range resp.GetRegions() {
				if !strings.Contains(r.GetProblem(), "as the writer of its group") || strings.Contains(r.GetProblem(), "keeps no leases") {
					return false
				}
			}
			return len(resp.GetRegions()) == len(regions)
		})
		eventually(t, "they are counted so", func() bool {
			leaderless := m.member.Term().Failover.Status().Leaderless
			return len(leaderless) == 1 && leaderless[router.StandstillGroup] == len(regions)
		})
	}, shortLeases)
}

// groupOnTable starts a group of two nodes and creates table g on the group. The first node is the
// writer. It returns the regions of the table, and the nodes.
func groupOnTable(t *testing.T, m *testMemberServer) (regions []uint64, nodes []*testGroupNode) {
	t.Helper()
	nodes = []*testGroupNode{m.addGroupNode(t, 11, 12), m.addGroupNode(t, 12)}
	eventually(t, "node 11 writes, and both are in sync", func() bool {
		for _, n := range nodes {
			n.beat(t)
		}
		outside := func(memberID *metasrvpb.GroupMember) bool { return !memberID.GetInSync() }
		return nodes[0].status.GetLeaseMs() > 0 && !slices.ContainsFunc(nodes[0].status.GetMembers(), outside)
	})
	created, err := m.router().Create(timeout(t), createRequest("g", func(r *metasrvpb.CreateRequest) { r.Group = "g" }))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range created.GetTableRoutes()[0].GetRegionRoutes() {
		regions = append(regions, r.GetRegion().GetId())
	}
	m.commit(t, created, nodes[0].testDatanode, nodes[1].testDatanode)
	return regions, nodes
}

// The only in-sync node of a group starts on an empty folder, and then on its disk again.
func TestGroupIsWrittenWhenTheWritersDiskIsBack(t *testing.T) {
	simulateLeader(t, func(t *testing.T, m *testMemberServer) {
		writer, other := m.addGroupNode(t, 1), m.addGroupNode(t, 2)
		group := func() *metasrvpb.GroupInfo {
			resp, err := m.cluster().ListGroups(timeout(t), &metasrvpb.ListGroupsRequest{})
			if err != nil {
				t.Fatal(err)
			}
			return resp.GetGroups()[0]
		}
		leased := func() bool { writer.beat(t); other.beat(t); return writer.status.GetLeaseMs() > 0 }
		eventually(t, "node 1 writes", leased)
		epoch := group().GetStatus().GetEpoch()
		for range 3 {
			writer = &testGroupNode{testDatanode: writer.successor(t, m, "an empty folder")}
			eventually(t, "the group's problem says what helps", func() bool {
				if leased() {
					t.Fatal("a node without the group's data writes")
				}
				return strings.Contains(group().GetProblem(), "start node 1 with storage 1 again")
			})
			writer = &testGroupNode{testDatanode: writer.successor(t, m, "1")}
			eventually(t, "node 1 writes again", leased)
		}
		if now := group().GetStatus().GetEpoch(); now != epoch {
			t.Errorf("the group is in epoch %d, before it was in %d", now, epoch)
		}
	}, shortLeases)
}
