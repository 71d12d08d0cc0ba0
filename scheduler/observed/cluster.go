package observed

import (
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// Cluster is an observation of the cluster at one moment. Only one goroutine may use it.
type Cluster struct {
	// View is the replicated state.
	View state.View
	// Tracker has the reports of the nodes. It is nil on members that are not the metasrv leader.
	// Such members don't know which nodes are silent.
	Tracker *heartbeat.Tracker
	Now     time.Time

	// nodesLoaded is true if Nodes has set the fields below.
	nodesLoaded bool
	// statuses has the registered nodes. nodes has the same nodes by id.
	statuses []heartbeat.NodeStatus
	nodes    map[metasrv.NodeID]heartbeat.NodeStatus
	// Absent has the replicas that are missing on their nodes.
	Absent map[metasrv.ReplicaID]heartbeat.NodeAbsence
	// Unled has the regions whose leaders were told to lead, but don't lead yet. Unable has the
	// regions among them whose nodes can't lead them. Its key is the replica that should lead.
	Unled  []heartbeat.UnledRegion
	Unable map[metasrv.ReplicaID]heartbeat.UnledRegion

	// known has the nodes as they were at the call of Remember. Lists use it, because they look up
	// the same nodes up to a million times. It is nil for elections and moves, because they need
	// the latest heartbeat.
	known map[metasrv.NodeID]*knownNode
	// tables caches the routes of PUBLIC tables.
	tables map[metasrv.TableID]*storagepb.RouteRecord
	// decoded caches tables for several observations. Its records must not be modified.
	decoded        *router.Decoded
	procedureNodes map[metasrv.NodeID]procedure.Node
	// scheduling has the settings of the scheduler after the first call of Scheduling.
	scheduling decision.Settings
}

// knownNode has the data of a registered node from the state and its heartbeats.
type knownNode struct {
	peer         *metasrvpb.Peer
	registration metasrv.Registration
	// state is UNSPECIFIED if the node has registered after the call of Nodes.
	state  metasrvpb.NodeState
	failed bool
}

// New returns an observation of a state at the time now. decoded may be nil.
func New(view state.View, t *heartbeat.Tracker, decoded *router.Decoded, now time.Time) *Cluster {
	if decoded == nil {
		decoded = &router.Decoded{}
	}
	return &Cluster{
		View: view, Tracker: t, Now: now, decoded: decoded,
		tables: map[metasrv.TableID]*storagepb.RouteRecord{}, procedureNodes: map[metasrv.NodeID]procedure.Node{},
	}
}

// Nodes returns the registered nodes, sorted by id. The first call collects them, and later calls
// return the same nodes.
func (c *Cluster) Nodes() ([]heartbeat.NodeStatus, error) {
	if c.nodesLoaded {
		return c.statuses, nil
	}
	statuses, err := Nodes(c.View, c.Tracker, c.Now)
	if err != nil {
		return nil, err
	}
	c.statuses, c.nodes, c.nodesLoaded = statuses, make(map[metasrv.NodeID]heartbeat.NodeStatus, len(statuses)), true
	for _, s := range statuses {
		c.nodes[s.ID] = s
	}
	if c.Tracker != nil {
		c.Absent = map[metasrv.ReplicaID]heartbeat.NodeAbsence{}
		for _, a := range c.Tracker.Absent() {
			c.Absent[a.Replica] = a
		}
		c.Unled = c.Tracker.Unled()
		c.Unable = failedToLead(c.Tracker, c.Unled, c.Now)
	}
	return statuses, nil
}

// Nodes returns the registered nodes of a state, sorted by id. If t is nil, the state of all nodes
// is UNKNOWN.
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
		statuses[i] = Unheard(record)
	}
	return statuses, nil
}

// Unheard returns the status of a node that has sent no heartbeat to this member.
func Unheard(record *storagepb.NodeRecord) heartbeat.NodeStatus {
	return heartbeat.NodeStatus{
		ID: metasrv.NodeID(record.GetPeer().GetId()), Record: record, Role: heartbeat.RoleOf(record),
		State: metasrvpb.NodeState_NODE_STATE_UNKNOWN,
	}
}

// Remember caches the registrations and failures of all nodes. The clusters that With returns use
// the same cache. Nodes must be called first.
func (c *Cluster) Remember() {
	known := make(map[metasrv.NodeID]*knownNode, len(c.statuses))
	for _, s := range c.statuses {
		if n, ok := c.node(s.ID); ok {
			n.peer = s.Record.GetPeer()
			known[s.ID] = &n
		}
	}
	c.known = known
}

// Used reports whether Route was called for a table.
func (c *Cluster) Used(id metasrv.TableID) bool {
	_, is := c.tables[id]
	return is
}

// With returns an observation with the same nodes and another state, such as for the next page of a
// list. Nodes must be called first.
func (c *Cluster) With(view state.View) *Cluster {
	own := New(view, c.Tracker, nil, c.Now)
	own.nodesLoaded, own.statuses, own.nodes = c.nodesLoaded, c.statuses, c.nodes
	own.Absent, own.Unled, own.Unable, own.known = c.Absent, c.Unled, c.Unable, c.known
	return own
}

// Registration returns the registration of a node, and whether it is registered.
func (c *Cluster) Registration(id metasrv.NodeID) (metasrv.Registration, bool) {
	if k := c.known[id]; k != nil {
		return k.registration, true
	}
	return heartbeat.Registration(c.View, id)
}

// Peer returns the id and the address of a node. The caller must not modify the result, which is
// shared.
func (c *Cluster) Peer(id metasrv.NodeID) *metasrvpb.Peer {
	if k := c.known[id]; k != nil {
		return k.peer
	}
	return &metasrvpb.Peer{Id: uint64(id), Addr: heartbeat.Address(heartbeat.Value(c.View, id))}
}

// node returns the data of a node. ok is false if the node is not registered.
func (c *Cluster) node(id metasrv.NodeID) (n knownNode, ok bool) {
	if k := c.known[id]; k != nil {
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

// Condition returns the condition of a replica.
func (c *Cluster) Condition(replica *storagepb.ReplicaRecord) router.Condition {
	if _, err := c.Nodes(); err != nil {
		return router.Silent
	}
	n, registered := c.node(metasrv.NodeID(replica.GetNodeId()))
	r := n.registration
	switch {
	case !registered:
		return router.Removed
	case n.state == metasrvpb.NodeState_NODE_STATE_UNSPECIFIED:
		return router.Reachable
	case c.Lost(replica):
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
	case c.IsUnable(replica):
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

// IsHeardSince reports whether a node has sent a heartbeat since another node first reported that
// it lacks a replica. If both nodes failed together, the result is false, even while the first
// node's lease lasts. Without such a report, the result is true.
func (c *Cluster) IsHeardSince(node metasrv.NodeID, missing *storagepb.ReplicaRecord) bool {
	absence, reported := c.Absent[metasrv.ReplicaID(missing.GetReplicaId())]
	return !reported || c.Now.Add(-c.nodes[node].Age).After(absence.Since)
}

// IsLed reports whether a region has a leader that has begun to lead. Until then, the leader has
// acknowledged no writes in its epoch, so any other in-sync replica may still become the leader.
func (c *Cluster) IsLed(region *storagepb.RegionRecord) bool {
	leader := Replica(region, region.GetLeaderReplicaId())
	if leader == nil || c.ElectionCondition(region)(leader) != router.Reachable {
		return false
	}
	report, reported := c.Tracker.Region(
		metasrv.NodeID(leader.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(leader.GetReplicaId()))
	// Without a report, the node has confirmed the replica by its digest.
	return !reported || report.Leads() && report.LeaderEpoch == region.GetLeaderEpoch()
}

// ElectionCondition returns a function that returns the condition of a region's replicas for an
// election. A replica that its node has not reported yet counts as silent: not electable, still in
// sync.
func (c *Cluster) ElectionCondition(region *storagepb.RegionRecord) func(*storagepb.ReplicaRecord) router.Condition {
	return func(r *storagepb.ReplicaRecord) router.Condition {
		found := c.Condition(r)
		if found != router.Reachable {
			return found
		}
		if !c.Tracker.Has(metasrv.NodeID(r.GetNodeId()), metasrv.RegionID(region.GetRegionId()), metasrv.ReplicaID(r.GetReplicaId())) {
			return router.Silent
		}
		return found
	}
}

// Succession returns the replicas that can lead a region next. Members that are not the metasrv
// leader use only the state for this.
func (c *Cluster) Succession(route *storagepb.RouteRecord, region *storagepb.RegionRecord) router.Succession {
	if c.Tracker == nil {
		return router.Succeed(route, region, c.Condition)
	}
	s := router.Succeed(route, region, c.ElectionCondition(region))
	switch {
	case s.Unclean && c.awaitsStorage(region):
		s.Candidates = nil // a replica with all rows may soon be back
	case c.IsUnable(Replica(region, region.GetLeaderReplicaId())):
		// Otherwise two nodes that can't lead would replace each other for ever.
		s.Candidates = slices.DeleteFunc(s.Candidates, func(r *storagepb.ReplicaRecord) bool {
			return c.Tracker.Unfit(metasrv.NodeID(r.GetNodeId()), metasrv.ReplicaID(r.GetReplicaId()), c.Now)
		})
	}
	return s
}

// Route returns the route of a PUBLIC table, or nil if there is no such table.
func (c *Cluster) Route(id metasrv.TableID) (*storagepb.RouteRecord, error) {
	if route, known := c.tables[id]; known {
		return route, nil
	}
	record, err := c.decoded.Get(c.View, id)
	if err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
		return nil, err
	}
	c.tables[id] = record.Route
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

// Node returns the data about a node that procedures need.
func (c *Cluster) Node(id metasrv.NodeID) procedure.Node {
	if n, known := c.procedureNodes[id]; known {
		return n
	}
	n := procedure.Node{}
	if status, err := c.Tracker.Node(c.View, id, c.Now); err == nil {
		n = nodeOf(status)
		n.Unheard = n.Unheard && !c.Tracker.HasFailed(id, c.Now)
	}
	c.procedureNodes[id] = n
	return n
}

// Serves reports whether a replica serves its region as the leader. Its node must be live, have the
// replica, and have begun to lead with it.
func (c *Cluster) Serves(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	found := c.ElectionCondition(region)(r)
	return found == router.Unleased || found == router.Reachable && c.IsLed(region)
}

func nodeOf(status heartbeat.NodeStatus) procedure.Node {
	return procedure.Node{
		Registered:  true,
		Live:        status.State == metasrvpb.NodeState_NODE_STATE_LIVE,
		Down:        status.State == metasrvpb.NodeState_NODE_STATE_DOWN,
		Unheard:     status.State == metasrvpb.NodeState_NODE_STATE_UNKNOWN,
		Draining:    status.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED,
		Incarnation: metasrv.Incarnation(status.Record.GetIncarnation()),
	}
}

// Lost reports whether the node of a replica has replaced the storage that held the replica.
func (c *Cluster) Lost(r *storagepb.ReplicaRecord) bool {
	id := metasrv.NodeID(r.NodeId)
	current, ok := c.Registration(id)
	if c.known != nil && router.Lost(r, current, ok) {
		// The node may have got the storage of the replica after the call of Remember.
		current, ok = heartbeat.Registration(c.View, id)
	}
	return router.Lost(r, current, ok)
}

// Gone reports whether a replica is lost for good, because its node can't come back with the
// replica's storage.
func (c *Cluster) Gone(r *storagepb.ReplicaRecord) bool {
	if !c.Lost(r) {
		return false
	}
	record, err := heartbeat.Node(c.View, metasrv.NodeID(r.NodeId))
	return err != nil || heartbeat.EarlierStorage(record, r.StorageGeneration) == ""
}

// IsMissing reports whether the node of a replica lacks the replica or some of its rows, or has not
// opened the replica yet.
func IsMissing(c router.Condition) bool {
	return c == router.Opening || c == router.Absent || c == router.SetBack || c == router.OtherStorage
}
