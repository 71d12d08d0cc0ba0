package observed

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// Condition classifies the availability of replica, based on its node's registration and
// heartbeats.
func (c *Cluster) Condition(replica *storagepb.ReplicaRecord) router.Condition {
	if _, err := c.Nodes(); err != nil {
		return router.Silent
	}
	n, registered := c.lookupNode(metasrv.NodeID(replica.GetNodeId()))
	r := n.registration
	switch {
	case !registered:
		return router.Removed
	case n.state == metasrvpb.NodeState_NODE_STATE_UNSPECIFIED:
		return router.Reachable
	case c.HasStorageChanged(replica):
		return router.OtherStorage
	case c.Tracker == nil && r.KeepsLeases:
		return router.Reachable
	case r.Group != "" && n.failed:
		return router.GroupSilent
	case !r.KeepsLeases && n.failed:
		return router.UnleasedSilent
	case !r.KeepsLeases:
		return router.Unleased
	case n.failed:
		if n.state == metasrvpb.NodeState_NODE_STATE_DOWN {
			return router.Down
		}
		return router.Failed
	case c.IsAbsent(replica):
		absence := c.Absent[metasrv.ReplicaID(replica.GetReplicaId())]
		switch {
		case absence.SetBack:
			return router.SetBack
		case absence.Opening, absence.For < c.Tracker.Config().DownAfter && c.Damage(replica) == "":
			return router.Opening
		}
		return router.Absent
	case c.HasFailedPromotion(replica):
		return router.Unable
	case n.state != metasrvpb.NodeState_NODE_STATE_LIVE && n.state != metasrvpb.NodeState_NODE_STATE_SUSPECT:
		return router.Silent
	}
	return router.Reachable
}

// IsAbsent reports whether a replica is missing on its node.
func (c *Cluster) IsAbsent(replica *storagepb.ReplicaRecord) bool {
	_, is := c.Absent[metasrv.ReplicaID(replica.GetReplicaId())]
	return is
}

// HasHeartbeatSinceReplicaLoss reports whether node has sent a heartbeat since the given replica,
// on another node, was first reported missing. A false result suggests that both nodes failed
// together, even if their leases have not expired. The result is true if the replica was not
// reported missing.
func (c *Cluster) HasHeartbeatSinceReplicaLoss(node metasrv.NodeID, missing *storagepb.ReplicaRecord) bool {
	absence, reported := c.Absent[metasrv.ReplicaID(missing.GetReplicaId())]
	return !reported || c.Now.Add(-c.nodes[node].Age).After(absence.Since)
}

// HasActiveLeader reports whether region's designated leader is reachable, has started leading and
// is not blocked. A leader that has not started has acknowledged no writes, so any in-sync replica
// can safely replace it.
func (c *Cluster) HasActiveLeader(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	if leader == nil || c.ElectionCondition(region)(leader) != router.Reachable || c.IsBlocked(leader) {
		return false
	}
	report, reported := c.Tracker.Region(
		metasrv.NodeID(leader.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(leader.GetReplicaId()))
	// A node can confirm its replicas with a digest, without reporting each one. So a reachable
	// leader without a report counts as leading.
	return !reported || report.Leads() && report.LeaderEpoch == region.GetLeaderEpoch()
}

// ElectionCondition returns a stricter variant of Condition for electing region's leader. Until a
// node has reported its replica, the replica counts as router.Silent: not electable, but still in
// sync. A follower below the region's low watermark counts as router.SetBack.
func (c *Cluster) ElectionCondition(region *storagepb.RegionRecord) func(*storagepb.ReplicaRecord) router.Condition {
	return func(r *storagepb.ReplicaRecord) router.Condition {
		found := c.Condition(r)
		if found != router.Reachable {
			return found
		}
		node, id, replica := metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId())
		if !c.Tracker.HasReplica(node, id, replica) {
			return router.Silent
		}
		if !r.GetInSync() || !watermark.IsSet(region) || c.SharedStore(region) != 0 {
			return found
		}
		switch report, _ := c.Tracker.Region(node, id, replica); {
		case !watermark.IsAbove(region, report):
			return found
		case report.ConfVersion < region.GetConfVersion(): // it may have caught up since
			return router.Silent
		}
		return router.SetBack
	}
}

// Succession returns the replicas eligible to become region's next leader. On metasrv followers, it
// uses only the replicated state.
func (c *Cluster) Succession(route *storagepb.RouteRecord, region *storagepb.RegionRecord) router.Succession {
	if c.Tracker == nil {
		return router.Successors(route, region, c.Condition)
	}
	s := router.Successors(route, region, c.ElectionCondition(region))
	// A blocked in-sync replica has all rows, so it still rules out an unclean failover.
	s.Candidates = slices.DeleteFunc(s.Candidates, c.IsBlocked)
	switch {
	case s.Unclean && c.IsAwaitingOriginalStorage(region):
		s.Candidates = nil // a replica with all rows may soon be back
	case c.HasFailedPromotion(Replica(region, region.GetLeaderReplicaId())):
		// Skip replicas that recently failed to lead, so that two broken nodes don't replace each
		// other for ever.
		s.Candidates = slices.DeleteFunc(s.Candidates, func(r *storagepb.ReplicaRecord) bool {
			return c.Tracker.InElectionBackoff(metasrv.NodeID(r.GetNodeId()), metasrv.ReplicaID(r.GetReplicaId()), c.Now)
		})
	}
	return s
}

// IsMissing reports whether c means that a replica is absent from its node, has lost rows, or is
// not open yet.
func IsMissing(c router.Condition) bool {
	return c == router.Opening || c == router.Absent || c == router.SetBack || c == router.OtherStorage
}
