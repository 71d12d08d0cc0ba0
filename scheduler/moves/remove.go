package moves

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/plural"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// maxListedRegions limits the number of regions in an error message.
const maxListedRegions = 5

func (s *clusterSnapshot) drainSpec(r *metasrvpb.DrainNode) (*storagepb.ProcedureSpec, error) {
	id := metasrv.NodeID(r.GetNodeId())
	record, err := heartbeat.Node(s.View, id)
	switch {
	case err != nil:
		return nil, err
	case heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE:
		return nil, metasrv.InvalidArgument("node_id", "node %d is a frontend, which has no replicas", id)
	}
	if err := cmp.Or(s.checkDrainHasCopySource(id), s.checkStoreKeepsANode(record)); err != nil {
		return nil, err
	}
	return &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: uint64(id)}, s.checkDrainable(id)
}

// checkDrainHasCopySource returns an error if the given node is unresponsive and hosts the last
// in-sync replica of any region. Draining that node would never finish.
func (s *clusterSnapshot) checkDrainHasCopySource(id metasrv.NodeID) error {
	silence := s.timeSinceHeartbeat(id)
	if silence < missedHeartbeatLimit*s.Tracker.Config().Interval {
		return nil
	}
	last, total, err := s.regionsWithLastReplicaOn(id)
	if err != nil || total == 0 {
		return err
	}
	return metasrv.ErrLastReplica.With("node %d has sent no heartbeats for %s, and it has the last in-sync replica of %s (%s), which can't be copied. "+
		"Start the node again, with its data folder, and drain it then. A node that is only cut off may still accept writes. "+
		"Only if its data is lost for good: metactl node remove %d --force --accept-data-loss",
		id, silence.Round(time.Second), plural.Count(total, "region"), strings.Join(last, ", "), id)
}

// removeNodeSpec returns the procedure that removes a node. It returns an error if rows would be
// lost and the request doesn't accept that.
func (s *clusterSnapshot) removeNodeSpec(r *metasrvpb.RemoveNode) (*storagepb.ProcedureSpec, error) {
	id := metasrv.NodeID(r.GetNodeId())
	record, err := heartbeat.Node(s.View, id)
	if err != nil {
		return nil, err
	}
	spec := &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_NODE, NodeId: uint64(id), Force: r.GetForce(), AcceptDataLoss: r.GetAcceptDataLoss(),
	}
	placed, err := s.countReplicasOn(spec.NodeId)
	if err != nil {
		return nil, err
	}
	if err := CheckNoUnlistedData(s.Cluster, record); err != nil && !r.GetAcceptDataLoss() {
		return nil, err
	}
	switch node := s.Node(id); {
	case placed == 0 && (node.Down || record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED):
		return spec, nil
	case !node.Down && s.timeSinceHeartbeat(id) >= missedHeartbeatLimit*s.Tracker.Config().Interval:
		return nil, s.notDownYetError(id, placed > 0 && !r.GetForce())
	case !node.Down && heartbeat.RoleOf(record) == metasrvpb.NodeRole_NODE_ROLE_FRONTEND:
		return nil, metasrv.ErrNodeNotDrained.With("frontend %d is there, and would register again: stop it first", id)
	case !node.Down && placed == 0:
		return nil, metasrv.ErrNodeNotDrained.With("node %d is there and may get replicas: stop it, or drain it first with: metactl node drain %d", id, id)
	case !node.Down:
		return nil, metasrv.ErrNodeNotDrained.With("node %d is not down and has %s: drain it first with: metactl node drain %d",
			id, plural.Count(placed, "replica"), id)
	case !r.GetForce():
		return nil, metasrv.ErrNodeNotDrained.With("node %d is down and has %s: wait for the repair on other nodes, or remove it with --force",
			id, plural.Count(placed, "replica"))
	case r.GetAcceptDataLoss():
		return spec, nil
	}
	last, total, err := s.regionsWithLastReplicaOn(id)
	if err == nil && total > 0 {
		err = metasrv.ErrLastReplica.With("node %d has the last in-sync replica of %s (%s): bring its disk back under the same id; "+
			"to give up what only it has: --accept-data-loss", id, plural.Count(total, "region"), strings.Join(last, ", "))
	}
	return spec, err
}

// CheckNoUnlistedData returns ErrLastReplica if a node may have the only copy of rows, apart from
// the replicas that routes list. c.Tracker must be set.
func CheckNoUnlistedData(c *observed.Cluster, record *storagepb.NodeRecord) error {
	id := metasrv.NodeID(record.GetPeer().GetId())
	switch kept := c.Tracker.LastCopy(c.View, router.Rules{}, id).Region; {
	case mayHaveOrphanedReplicas(c, record):
		return metasrv.ErrLastReplica.With("node %d may have the only copy of rows that the restored state doesn't know. "+
			"If it doesn't run, start it. If its disk is full, make space. Then see: metactl quarantine show. "+
			"If it is empty, or to give up what only it has: --accept-data-loss", id)
	case kept != 0:
		return metasrv.ErrLastReplica.With("node %d keeps a replaced replica of region %s, which may be the last copy of its rows; see: metactl status. "+
			"To give up what only it has: --accept-data-loss", id, kept)
	case c.Tracker.HasRollbackFolders(id):
		return metasrv.ErrLastReplica.With("node %d has rollback folders, which may have the last copy of rows; see: metactl status. "+
			"To give up what only it has: --accept-data-loss", id)
	}
	return nil
}

// mayHaveOrphanedReplicas reports whether the datanode may host replicas that are missing from the
// metadata after a restore.
func mayHaveOrphanedReplicas(c *observed.Cluster, record *storagepb.NodeRecord) bool {
	if heartbeat.RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE || record.GetInfo().GetSharedStoreId() != 0 {
		return false
	}
	id := metasrv.NodeID(record.GetPeer().GetId())
	inventory, listed := c.Tracker.Inventory(id, c.Now)
	return len(inventory.Kept) > 0 || router.MayHaveOrphans(c.View, id) ||
		(!listed || len(inventory.Tables) > 0) && (router.HasUnreconciledTables(c.View) || control.Quarantined(c.View))
}

// missedHeartbeatLimit is the number of missed heartbeats after which the checks for draining and
// removal treat a node as unresponsive.
const missedHeartbeatLimit = 2

// timeSinceHeartbeat returns the time since the given node's last heartbeat.
func (s *clusterSnapshot) timeSinceHeartbeat(id metasrv.NodeID) time.Duration {
	status, err := s.Tracker.Node(s.View, id, s.Now)
	if err != nil {
		return 0
	}
	return s.loop.Downtime(status, s.Now)
}

// notDownYetError returns the error for an attempt to remove an unresponsive node before it has
// been declared down.
func (s *clusterSnapshot) notDownYetError(id metasrv.NodeID, needsForce bool) error {
	silence, downAfter := s.timeSinceHeartbeat(id), s.Tracker.Config().DownAfter
	advice := ""
	if needsForce {
		advice = ", with --force"
	}
	return metasrv.ErrNodeNotDrained.With("node %d has sent no heartbeats for %s. It counts as down after %s, and can be removed then: repeat this in %s%s",
		id, silence.Round(time.Second), downAfter, max(time.Second, (downAfter-silence).Round(time.Second)), advice)
}

// regionsWithLastReplicaOn counts the regions whose only in-sync replica is on the given node. It
// also returns up to maxListedRegions of their ids, for error messages.
func (s *clusterSnapshot) regionsWithLastReplicaOn(node metasrv.NodeID) (first []string, total int, err error) {
	_, err = router.EachRegionOnNode(s.View, node, func(_ *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
		if r := observed.ReplicaOn(region, uint64(node)); s.isLastCompleteReplica(region, r) {
			total++
			switch {
			case len(first) < maxListedRegions:
				first = append(first, metasrv.RegionID(region.RegionId).String())
			case len(first) == maxListedRegions:
				first = append(first, "…")
			}
		}
		return true
	})
	return first, total, err
}

// isLastCompleteReplica reports whether r is the only complete replica of region. Temporarily
// unavailable in-sync replicas count as complete, because a removal waits for them.
func (s *clusterSnapshot) isLastCompleteReplica(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	available, expected := s.countOtherInSyncReplicas(region, r)
	return r.InSync && !s.IsPermanentlyLost(r) && available+expected == 0 && s.SharedStore(region) == 0
}

// countOtherInSyncReplicas counts the in-sync replicas of region other than except, by the same
// criteria as failover. available is how many can serve now, and expected is how many may recover
// soon.
func (s *clusterSnapshot) countOtherInSyncReplicas(region *storagepb.RegionRecord, except *storagepb.ReplicaRecord) (available, expected int) {
	for _, r := range region.Replicas {
		switch {
		case r == except || !r.InSync || s.isBehindItsGroup(r.NodeId):
		case s.IsReplicaAvailable(region, r):
			available++
		case s.ElectionCondition(region)(r).MayReturnSoon():
			expected++
		}
	}
	return available, expected
}

// isBehindItsGroup reports whether a node is in a group, and may lack writes of that group. Routes
// don't show that.
func (s *clusterSnapshot) isBehindItsGroup(node uint64) bool {
	current, _ := heartbeat.Registration(s.View, metasrv.NodeID(node))
	if current.Group == "" {
		return false
	}
	group, err := heartbeat.Group(s.View, current.Group)
	if err != nil || group.Epoch == 0 { // before the first election, a group has no in-sync set
		return err != nil
	}
	view, err := s.Tracker.GroupView(s.View, group, s.Now)
	return err != nil || !slices.ContainsFunc(view.Members, func(m heartbeat.GroupMember) bool { return uint64(m.ID) == node && m.InSync && !m.SetBack })
}
