package server

import (
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func (m *testMemberServer) stats(t *testing.T) *metasrvpb.StatsResponse {
	t.Helper()
	resp, err := m.cluster().Stats(timeout(t), &metasrvpb.StatsRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

// The only replica of a region is on a dead node. The region can be served again, until an operator
// gives the node up.
func TestUnservedRegionsAreCounted(t *testing.T) {
	c := startKeepers(t, 2, func(c *Config) { c.SuspectAfter, c.DownAfter = testLease+testInterval, 2*testLease })
	id := c.table("t", func(r *metasrvpb.CreateRequest) { r.PartitionRule, r.Replicas = nil, 1 })
	if s := c.stats(t); s.GetUnservedRegions() != 0 || s.GetLostRegions() != 0 {
		t.Errorf("while all is well: %v", s)
	}
	_, leader, _ := c.region(id)
	node := leader.GetPeer().GetId()
	c.nodes[node].kill()
	eventually(t, "the region counts as unserved", func() bool { s := c.stats(t); return s.GetUnservedRegions() == 1 && s.GetLostRegions() == 0 })
	if r := c.stats(t).GetUnservedRemedy(); r.GetStep() != metasrvpb.RegionStep_REGION_STEP_START_NODE || r.GetNodeId() != node || r.GetRegions() != 1 {
		t.Errorf("what helps is %v", r)
	}
	eventually(t, "the node is removed", func() bool {
		_, err := c.cluster().StartProcedure(timeout(t), removeNode(node, true, true))
		return err == nil
	})
	eventually(t, "the region counts as lost", func() bool { s := c.stats(t); return s.GetUnservedRegions() == 1 && s.GetLostRegions() == 1 })
	if r := c.stats(t).GetLostRemedy(); r.GetStep() != metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE || r.GetRegionId() == 0 {
		t.Errorf("what helps is %v", r)
	}
}

// The load of the cluster must not include the last report of a node that is down.
func TestDownNodesHaveNoLoad(t *testing.T) {
	m := startLeader(t, shortLeases, func(c *Config) { c.SuspectAfter, c.DownAfter = testLease+testInterval, 2*testLease })
	d := m.addDatanode(t, 1)
	eventually(t, "the node has a load", func() bool { d.beat(t); return m.stats(t).GetWcusPerSecond() > 0 })
	eventually(t, "the node is down", func() bool { return m.stats(t).GetDownNodes() == 1 })
	if s := m.stats(t); s.GetWcusPerSecond() != 0 {
		t.Errorf("the load is %g WCU/s", s.GetWcusPerSecond())
	}
}

// A datanode that has just started, and has not opened its replicas yet, needs time. Its disk is
// well.
func TestStartingNodeIsAwaited(t *testing.T) {
	c := startKeepers(t, 2)
	id := c.table("t", func(r *metasrvpb.CreateRequest) { r.PartitionRule, r.Replicas = nil, 1 })
	_, leader, _ := c.region(id)
	node := leader.GetPeer().GetId()
	open := c.nodes[node].hide(leader.GetReplicaId())
	var last *metasrvpb.RegionRemedy
	defer func() { t.Logf("what helped last was %v", last) }()
	eventually(t, "the region waits for the node", func() bool {
		last = c.stats(t).GetUnservedRemedy()
		return last.GetStep() == metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE && last.GetNodeId() == node
	})
	open()
	eventually(t, "the region is served", func() bool { return c.stats(t).GetUnservedRegions() == 0 })
}

// A new metasrv leader must count nodes without a heartbeat as unknown.
func TestUnheardNodesAreCounted(t *testing.T) {
	m := startLeader(t)
	m.addDatanode(t, 1)
	m.node.follow(otherMember())
	m.lead(t)
	if s := m.stats(t); s.GetUnknownNodes() != 1 || s.GetLiveNodes()+s.GetSuspectNodes()+s.GetDownNodes() != 0 {
		t.Errorf("stats of a new metasrv leader: %v", s)
	}
}
