package observed

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

// blockOf returns what the node of r reports, or false if r is not blocked or its node has failed.
func (c *Cluster) blockOf(r *storagepb.ReplicaRecord) (nodehealth.Blocked, bool) {
	_, _ = c.Nodes() // after an error, no blocked replica is known
	b, ok := c.blocked[metasrv.NodeID(r.GetNodeId())][metasrv.ReplicaID(r.GetReplicaId())]
	return b, ok
}

// IsBlocked reports whether the program of a running node can't apply the log of r. Such a replica
// stores writes and may be in sync, but it must not lead, and must not be rebuilt.
func (c *Cluster) IsBlocked(r *storagepb.ReplicaRecord) bool {
	_, blocked := c.blockOf(r)
	return blocked
}

// WhyBlocked returns a clause that says why r is blocked, or "" if it is not.
func (c *Cluster) WhyBlocked(r *storagepb.ReplicaRecord) string {
	if b, ok := c.blockOf(r); ok {
		return b.String()
	}
	return ""
}

// HasBlockedLeader reports whether the designated leader of region is blocked.
func (c *Cluster) HasBlockedLeader(region *storagepb.RegionRecord) bool {
	return c.IsBlocked(Replica(region, region.GetLeaderReplicaId()))
}

// AwaitsBuild reports whether region can't serve until a node runs another build: it has a blocked
// in-sync replica, and no other in-sync replica that may lead.
func (c *Cluster) AwaitsBuild(region *storagepb.RegionRecord) bool {
	isBlocked := func(r *storagepb.ReplicaRecord) bool { return r.InSync && c.IsBlocked(r) }
	mayLead := func(r *storagepb.ReplicaRecord) bool { return r.InSync && !c.IsBlocked(r) && c.Condition(r).MayLead() }
	return slices.ContainsFunc(region.GetReplicas(), isBlocked) && !slices.ContainsFunc(region.GetReplicas(), mayLead)
}
