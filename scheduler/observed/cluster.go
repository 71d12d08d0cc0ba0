package observed

import (
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Cluster combines the replicated state with the nodes' heartbeat reports at one moment. It is not
// safe for concurrent use.
type Cluster struct {
	// View is the replicated state.
	View state.View
	// Tracker holds the nodes' heartbeat reports. It is nil on followers, which have no liveness
	// information.
	Tracker *heartbeat.Tracker
	Now     time.Time

	// nodesLoaded is true if Nodes has set the fields below.
	nodesLoaded bool
	// statuses lists the registered nodes, and nodes indexes them by id.
	statuses []heartbeat.NodeStatus
	nodes    map[metasrv.NodeID]heartbeat.NodeStatus
	// fullDisks is the set of nodes that report NodeStat.disk_full.
	fullDisks map[metasrv.NodeID]bool
	// Absent holds the replicas that are in the routes but missing on their nodes.
	Absent map[metasrv.ReplicaID]heartbeat.NodeAbsence
	// Unled lists the regions whose designated leader has not started leading. Unable is the subset
	// whose promotion has failed or timed out, keyed by the leader's replica id.
	Unled  []heartbeat.PendingPromotion
	Unable map[metasrv.ReplicaID]heartbeat.PendingPromotion
	// expiredLeases is the set of nodes whose region lease has expired. Only IgnoreFailoverTimeouts
	// fills it.
	expiredLeases map[metasrv.NodeID]bool

	// nodeCache is the node cache that CacheNodes fills. It speeds up list requests, which may do a
	// million lookups. Elections and moves leave it nil, because they need the latest heartbeat.
	nodeCache map[metasrv.NodeID]*cachedNode
	// routeCache caches the routes of PUBLIC tables.
	routeCache map[metasrv.TableID]*storagepb.RouteRecord
	// tableCache caches decoded table records across observations. The records must not be
	// modified.
	tableCache     *router.TableCache
	procedureNodes map[metasrv.NodeID]procedure.Node
	// schedulerSettings caches the result of SchedulerSettings.
	schedulerSettings decision.Settings
	// abilities caches the last result of RequiredAbilities, which was for abilitiesTable.
	abilities      metasrvpb.AbilitySet
	abilitiesTable metasrv.TableID
}

// cachedNode holds a node's address, registration and liveness.
type cachedNode struct {
	peer         *metasrvpb.Peer
	registration metasrv.Registration
	// state is the node's liveness, or UNSPECIFIED if it registered after Cluster.Nodes loaded the
	// nodes.
	state  metasrvpb.NodeState
	failed bool
}

// New returns a Cluster for view and the heartbeat reports in t. decoded is an optional cache of
// table records.
func New(view state.View, t *heartbeat.Tracker, decoded *router.TableCache, now time.Time) *Cluster {
	if decoded == nil {
		decoded = &router.TableCache{}
	}
	return &Cluster{
		View: view, Tracker: t, Now: now, tableCache: decoded,
		routeCache: map[metasrv.TableID]*storagepb.RouteRecord{}, procedureNodes: map[metasrv.NodeID]procedure.Node{},
	}
}

// Nodes returns the registered nodes, sorted by id. The result is cached after the first call.
func (c *Cluster) Nodes() ([]heartbeat.NodeStatus, error) {
	if c.nodesLoaded {
		return c.statuses, nil
	}
	statuses, err := Nodes(c.View, c.Tracker, c.Now)
	if err != nil {
		return nil, err
	}
	c.statuses, c.nodes, c.nodesLoaded = statuses, make(map[metasrv.NodeID]heartbeat.NodeStatus, len(statuses)), true
	c.fullDisks = map[metasrv.NodeID]bool{}
	for _, s := range statuses {
		if c.nodes[s.ID] = s; s.Stat.GetDiskFull() {
			c.fullDisks[s.ID] = true
		}
	}
	if c.Tracker != nil {
		c.Absent = map[metasrv.ReplicaID]heartbeat.NodeAbsence{}
		for _, a := range c.Tracker.MissingReplicas() {
			c.Absent[a.Replica] = a
		}
		c.Unled = c.Tracker.PendingPromotions()
		c.Unable = failedPromotions(c.Tracker, c.Unled, c.Now)
	}
	return statuses, nil
}

// Nodes returns the nodes registered in view, sorted by id. If t is nil, their liveness is UNKNOWN.
func Nodes(view state.View, t *heartbeat.Tracker, now time.Time) ([]heartbeat.NodeStatus, error) {
	if t != nil {
		return t.Nodes(view, now)
	}
	records, err := heartbeat.Nodes(view)
	if err != nil {
		return nil, err
	}
	statuses := make([]heartbeat.NodeStatus, len(records))
	for i, record := range records {
		statuses[i] = StatusWithoutHeartbeat(record)
	}
	return statuses, nil
}

// StatusWithoutHeartbeat returns the status of a node that has sent no heartbeat to this member.
func StatusWithoutHeartbeat(record *storagepb.NodeRecord) heartbeat.NodeStatus {
	return heartbeat.NodeStatus{
		ID: metasrv.NodeID(record.GetPeer().GetId()), Record: record, Role: heartbeat.RoleOf(record),
		State: metasrvpb.NodeState_NODE_STATE_UNKNOWN,
	}
}

// CacheNodes caches each node's registration and failure status for fast lookups. Copies made by
// With share the cache. Nodes must be called first.
func (c *Cluster) CacheNodes() {
	known := make(map[metasrv.NodeID]*cachedNode, len(c.statuses))
	for _, s := range c.statuses {
		if n, ok := c.lookupNode(s.ID); ok {
			n.peer = s.Record.GetPeer()
			known[s.ID] = &n
		}
	}
	c.nodeCache = known
}

// IsRouteCached reports whether the given table's route was read through c.Route.
func (c *Cluster) IsRouteCached(id metasrv.TableID) bool {
	_, is := c.routeCache[id]
	return is
}

// With returns a Cluster that reads from view but reuses c's node data, for example for the next
// page of a list request. Nodes must be called first.
func (c *Cluster) With(view state.View) *Cluster {
	own := New(view, c.Tracker, nil, c.Now)
	own.nodesLoaded, own.statuses, own.nodes = c.nodesLoaded, c.statuses, c.nodes
	own.Absent, own.Unled, own.Unable, own.nodeCache = c.Absent, c.Unled, c.Unable, c.nodeCache
	own.expiredLeases, own.fullDisks = c.expiredLeases, c.fullDisks
	return own
}

// Registration returns the registration of a node, and whether it is registered.
func (c *Cluster) Registration(id metasrv.NodeID) (metasrv.Registration, bool) {
	if k := c.nodeCache[id]; k != nil {
		return k.registration, true
	}
	return heartbeat.Registration(c.View, id)
}

// Peer returns the id and the address of a node. The caller must not modify the result, which is
// shared.
func (c *Cluster) Peer(id metasrv.NodeID) *metasrvpb.Peer {
	if k := c.nodeCache[id]; k != nil {
		return k.peer
	}
	return &metasrvpb.Peer{Id: uint64(id), Addr: heartbeat.Address(heartbeat.EncodedNode(c.View, id))}
}

// lookupNode returns the given node's registration and liveness. ok is false if the node is not
// registered.
func (c *Cluster) lookupNode(id metasrv.NodeID) (n cachedNode, ok bool) {
	if k := c.nodeCache[id]; k != nil {
		return *k, true
	}
	n.registration, ok = heartbeat.Registration(c.View, id)
	if !ok {
		return n, false
	}
	n.state = c.nodes[id].State
	n.failed = c.Tracker != nil && c.Tracker.HasFailed(id, c.Now)
	return n, true
}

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
		case absence.For < c.Tracker.Config().DownAfter:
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

// HasActiveLeader reports whether region's designated leader is reachable and has started leading.
// A leader that has not started has acknowledged no writes, so any in-sync replica can safely
// replace it.
func (c *Cluster) HasActiveLeader(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	if leader == nil || c.ElectionCondition(region)(leader) != router.Reachable {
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
		if !r.GetInSync() || !watermark.IsSet(region) {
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
	switch {
	case s.Unclean && c.isAwaitingOriginalStorage(region):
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

// Route returns the route of a PUBLIC table, or nil if there is no such table.
func (c *Cluster) Route(id metasrv.TableID) (*storagepb.RouteRecord, error) {
	if route, known := c.routeCache[id]; known {
		return route, nil
	}
	record, err := c.tableCache.Get(c.View, id)
	if err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
		return nil, err
	}
	c.routeCache[id] = record.Route
	return record.Route, nil
}

// Region returns a region of a PUBLIC table, or nil if there is no such region.
func (c *Cluster) Region(id metasrv.RegionID) (*storagepb.RegionRecord, error) {
	route, err := c.Route(id.Table())
	if err != nil {
		return nil, err
	}
	return router.FindRegion(route, id), nil
}

// Node returns the given node's liveness and drain status, for planning procedures.
func (c *Cluster) Node(id metasrv.NodeID) procedure.Node {
	if n, known := c.procedureNodes[id]; known {
		return n
	}
	n := procedure.Node{}
	if status, err := c.Tracker.Node(c.View, id, c.Now); err == nil {
		n = toProcedureNode(status)
		n.Unheard = n.Unheard && !c.Tracker.HasFailed(id, c.Now)
	}
	c.procedureNodes[id] = n
	return n
}

// IsReplicaAvailable reports whether replica r is available: its node is live and has reported it,
// and the region's leader has started leading. A responsive node that doesn't use leases always
// qualifies.
func (c *Cluster) IsReplicaAvailable(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	found := c.ElectionCondition(region)(r)
	return found == router.Unleased || found == router.Reachable && c.HasActiveLeader(region)
}

func toProcedureNode(status heartbeat.NodeStatus) procedure.Node {
	return procedure.Node{
		Registered:  true,
		Live:        status.State == metasrvpb.NodeState_NODE_STATE_LIVE,
		Down:        status.State == metasrvpb.NodeState_NODE_STATE_DOWN,
		Unheard:     status.State == metasrvpb.NodeState_NODE_STATE_UNKNOWN,
		Draining:    status.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED,
		Incarnation: metasrv.Incarnation(status.Record.GetIncarnation()),
	}
}

// HasStorageChanged reports whether r's node has switched to a different storage (data folder)
// since r was created.
func (c *Cluster) HasStorageChanged(r *storagepb.ReplicaRecord) bool {
	id := metasrv.NodeID(r.NodeId)
	current, ok := c.Registration(id)
	if c.nodeCache != nil && router.Lost(r, current, ok) {
		// Recheck against the state, because the node may have changed its storage since CacheNodes
		// cached the registration.
		current, ok = heartbeat.Registration(c.View, id)
	}
	return router.Lost(r, current, ok)
}

// IsPermanentlyLost reports whether r is permanently lost, because its node can't rejoin with the
// storage that held r.
func (c *Cluster) IsPermanentlyLost(r *storagepb.ReplicaRecord) bool {
	if !c.HasStorageChanged(r) {
		return false
	}
	record, err := heartbeat.Node(c.View, metasrv.NodeID(r.NodeId))
	return err != nil || heartbeat.EarlierStorage(record, r.StorageGeneration) == ""
}

// IsMissing reports whether c means that a replica is absent from its node, has lost rows, or is
// not open yet.
func IsMissing(c router.Condition) bool {
	return c == router.Opening || c == router.Absent || c == router.SetBack || c == router.OtherStorage
}

// HasFullDisk reports whether a node lists its replicas, but refuses rows. Nodes must be called
// first.
func (c *Cluster) HasFullDisk(node uint64) bool { return c.fullDisks[metasrv.NodeID(node)] }
