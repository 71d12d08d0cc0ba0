package observed

import (
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/internal/statehash"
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
	// verdict names the nodes and replicas that send heartbeats but can't serve.
	verdict nodehealth.Verdict

	// Nodes sets nodeData and the three fields after it.
	nodeData
	// Absent holds the replicas that are in the routes but missing on their nodes.
	Absent map[metasrv.ReplicaID]heartbeat.NodeAbsence
	// Unled lists the regions whose designated leader has not started leading, and is not blocked.
	// Unable is the subset whose promotion has failed or timed out, by the leader's replica id.
	Unled  []heartbeat.PendingPromotion
	Unable map[metasrv.ReplicaID]heartbeat.PendingPromotion

	// routeCache caches the routes of PUBLIC tables.
	routeCache map[metasrv.TableID]*storagepb.RouteRecord
	// tableCache caches decoded table records across observations. The records must not be
	// modified.
	tableCache     *router.TableCache
	procedureNodes map[metasrv.NodeID]procedure.Node
	// schedulerSettings caches the result of SchedulerSettings.
	schedulerSettings decision.Settings
	// needs caches the last result of needsOf.
	needs tableNeeds
	// storeNodes caches StoreNodes.
	storeNodes map[metasrv.StoreID][]heartbeat.NodeStatus
	// logEnds caches what LogEnd has read.
	logEnds map[metasrv.NodeID]map[metasrv.ReplicaID]succession.LogPosition
}

// nodeData is what a Cluster knows about the nodes. The copies that With makes share it.
type nodeData struct {
	// nodesLoaded is true if Nodes has set the fields below.
	nodesLoaded bool
	// statuses lists the registered nodes, and nodes indexes them by id.
	statuses []heartbeat.NodeStatus
	nodes    map[metasrv.NodeID]heartbeat.NodeStatus
	// fullDisks is the set of nodes that report NodeStat.disk_full.
	fullDisks map[metasrv.NodeID]bool
	// expiredLeases is the set of nodes whose region lease has expired. Only IgnoreFailoverTimeouts
	// fills it.
	expiredLeases map[metasrv.NodeID]bool
	// failing has the regions that frontends report. Only IgnoreFailoverTimeouts fills it.
	failing map[metasrv.RegionID]nodehealth.FailingRegion
	// damaged has the replicas that their nodes report as damaged.
	damaged map[metasrv.ReplicaID]heartbeat.DamagedReplica
	// blocked has the replicas that running nodes report as blocked.
	blocked map[metasrv.NodeID]nodehealth.BlockedReplicas
	// copies has the nodes that report incoming copies.
	copies map[metasrv.NodeID]*nodehealth.Copies
	// openings has the shared regions that were blocked, and have not opened since.
	openings map[metasrv.RegionID]nodehealth.BlockedOpening
	// differences has the regions whose hashes differ. Only IgnoreFailoverTimeouts fills it.
	differences map[metasrv.RegionID]statehash.Hashes

	// nodeCache is the node cache that CacheNodes fills. It speeds up list requests, which may do a
	// million lookups. Elections and moves leave it nil, because they need the latest heartbeat.
	nodeCache map[metasrv.NodeID]*cachedNode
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
	var verdict nodehealth.Verdict
	if t != nil {
		verdict = t.Suspects().Verdict()
	}
	return &Cluster{
		View: view, Tracker: t, verdict: verdict, Now: now, tableCache: decoded,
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
		c.damaged = c.Tracker.DamagedReplicas()
		c.blocked = c.Tracker.BlockedReplicas(c.Now)
		c.copies = c.Tracker.Copies(c.Now)
		c.openings = c.Tracker.BlockedOpenings().Load()
		c.Unled = slices.DeleteFunc(c.Tracker.PendingPromotions(), func(u heartbeat.PendingPromotion) bool {
			_, blocked := c.blocked[u.Node][u.Replica]
			return blocked
		})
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
	own.nodeData = c.nodeData
	own.Absent = c.Absent
	own.Unled = c.Unled
	own.Unable = c.Unable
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
		if f := c.verdict.WorstSymptom(nodehealth.Party{Node: id}); f.BlocksRequests() {
			n.Fault = f.String()
		}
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

// HasFullDisk reports whether a node lists its replicas, but refuses rows. Nodes must be called
// first.
func (c *Cluster) HasFullDisk(node uint64) bool { return c.fullDisks[metasrv.NodeID(node)] }
