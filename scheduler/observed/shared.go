package observed

import (
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// StoreNodes returns the datanodes that reach store, support its data version and are not stopping,
// sorted by id. Nodes that keep crashing count only if there are no others. The caller must not
// modify the result. Tracker must be set.
func (c *Cluster) StoreNodes(store metasrv.StoreID) []heartbeat.NodeStatus {
	if c.storeNodes != nil {
		return c.storeNodes[store]
	}
	working := map[metasrv.StoreID][]heartbeat.NodeStatus{}
	c.storeNodes = map[metasrv.StoreID][]heartbeat.NodeStatus{}
	statuses, _ := c.Nodes() // without them, no node is known to work
	for _, s := range statuses {
		own := metasrv.StoreID(s.Record.GetInfo().GetSharedStoreId())
		if own == 0 || s.State != metasrvpb.NodeState_NODE_STATE_LIVE || !s.Connected || !s.StoppingSince.IsZero() || c.Tracker.HasFailed(s.ID, c.Now) {
			continue
		}
		if s.LacksDataVersion && !heartbeat.MayOpenRestoredRegions(c.View, s.ID) {
			continue
		}
		switch symptom := c.verdict.WorstSymptom(nodehealth.Party{Node: s.ID}); {
		case !symptom.BlocksRequests():
			working[own] = append(working[own], s)
		case symptom.Cause == nodehealth.CrashLoop:
			c.storeNodes[own] = append(c.storeNodes[own], s)
		}
	}
	maps.Copy(c.storeNodes, working)
	return c.storeNodes[store]
}

// MissingDataVersion returns the data version of store if no datanode can take its regions, and a
// live datanode of the store lacks that version. Otherwise it returns 0.
func (c *Cluster) MissingDataVersion(store metasrv.StoreID) uint32 {
	if store == 0 || c.Tracker == nil || len(c.StoreNodes(store)) > 0 {
		return 0
	}
	for _, s := range c.statuses {
		if s.LacksDataVersion && s.Record.GetInfo().GetSharedStoreId() == uint64(store) && s.State == metasrvpb.NodeState_NODE_STATE_LIVE {
			return s.CohortVersion
		}
	}
	return 0
}

// PossibleOwners returns the datanodes that could get a region of a shared table now. owner has the
// region, and may get it again even while it is drained. Tracker must be set.
func (c *Cluster) PossibleOwners(route *storagepb.RouteRecord, owner metasrv.NodeID) (nodes []metasrv.NodeID) {
	for _, s := range c.StoreNodes(metasrv.StoreID(route.GetSharedStoreId())) {
		takesRegions := s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED || s.ID == owner
		if takesRegions && router.RequiredAbilities(route).MissingIn(s.Record.GetInfo()) == 0 {
			nodes = append(nodes, s.ID)
		}
	}
	return nodes
}

// hasNextOwner is true on a metasrv follower, which can't know.
func (c *Cluster) hasNextOwner(route *storagepb.RouteRecord) bool {
	return c.Tracker == nil || len(c.PossibleOwners(route, 0)) > 0
}

// IsOpening reports whether the owner of a shared region has long been opening it, without an
// error.
func (c *Cluster) IsOpening(owner *storagepb.ReplicaRecord) bool {
	return c.Absent[metasrv.ReplicaID(owner.GetReplicaId())].Opening
}

// addShared is Add for a shared table. Its regions are never lost or short of replicas.
func (u *RegionHealthCounter) addShared(route *storagepb.RouteRecord) {
	owners := len(u.cluster.PossibleOwners(route, 0))
	lacksVersion := u.cluster.MissingDataVersion(metasrv.StoreID(route.GetSharedStoreId())) != 0
	for _, region := range route.GetRegions() {
		if u.addBlocked(region) {
			continue
		}
		if step, fails := u.sharedRemedy(route, region, owners > 0); fails {
			if lacksVersion && step.kind == metasrvpb.RegionStep_REGION_STEP_START_STORE_NODE {
				step = remedyStep{} // the cause in the status names the data version
			}
			u.Regions, u.Fewest = u.Regions+1, 0
			u.ForWaiting.add(region, step)
		}
	}
}

// sharedRemedy returns what helps a shared region. It returns false if the region has a working
// owner, or is about to get one.
func (u *RegionHealthCounter) sharedRemedy(route *storagepb.RouteRecord, region *storagepb.RegionRecord, hasNextOwner bool) (remedyStep, bool) {
	c, owner := u.cluster, Replica(region, region.GetLeaderReplicaId())
	switch {
	case owner == nil && hasNextOwner:
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS}, true
	case owner == nil:
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_START_STORE_NODE}, true
	case u.canLead(region, owner):
		return remedyStep{}, false
	}
	switch fault, condition := c.Fault(region, owner), u.condition(owner); {
	case condition == router.Failed, condition == router.Down, condition == router.OtherStorage, condition == router.Removed:
	case fault.Cause == nodehealth.StoreUnreachable && !hasNextOwner, c.instructionError(owner) != "":
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_FIX_STORE, node: owner.GetNodeId()}, true
	case !fault.BlocksRequests():
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_AWAIT_NODE, node: owner.GetNodeId()}, true
	case !fault.Suspect:
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_FIX_NODE, node: owner.GetNodeId()}, true
	}
	switch {
	case !hasNextOwner && !slices.Contains(c.PossibleOwners(route, LeaderNode(region)), LeaderNode(region)):
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_START_STORE_NODE}, true
	case u.failoverPaused:
		return remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER}, true
	}
	return remedyStep{}, false
}

// AddSharedStores lowers Fewest to the number of working datanodes of each store with regions,
// because a shared region stays writable until the last of them fails.
func (u *RegionHealthCounter) AddSharedStores(x *Index) {
	for _, storage := range x.storages {
		if node, _ := u.cluster.Registration(metasrv.NodeID(storage.node)); node.SharedStore != 0 {
			u.Fewest = minIgnoringUnknown(u.Fewest, len(u.cluster.StoreNodes(node.SharedStore)))
		}
	}
}
