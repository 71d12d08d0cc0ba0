package heartbeat

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Rates has capacity units per second, over the last report interval.
type Rates struct {
	RCUs, WCUs, CCUs float64
}

// NodeStatus is a registered node with what the metasrv leader knows about it.
type NodeStatus struct {
	ID metasrv.NodeID
	// Record is shared and must not be modified.
	Record *storagepb.NodeRecord
	Role   metasrvpb.NodeRole
	State  metasrvpb.NodeState
	// Heard says that a heartbeat has arrived in this term. Otherwise the fields below are zero.
	Heard bool
	// Age is the time since the last heartbeat.
	Age time.Duration
	// Unreported is the time since the last heartbeat that could get a lease. It is longer than Age
	// if the node's reports fail.
	Unreported time.Duration
	// Stat is the last report, or nil if there is none. It is shared and must not be modified.
	Stat *metasrvpb.NodeStat
	// Rates are zero until there is a report with a known interval.
	Rates Rates
	// ReadLoad is the rate of read units with the compute units included, as in NodeUnits.
	ReadLoad float64
	// Period is the time that the counters of the last report cover, or 0 if it is unknown.
	Period time.Duration
	// Replicas is the number of replicas that the node reports.
	Replicas  int
	Anomalies Anomalies
	// Group is the node's report about its group.
	Group GroupReport
	// Unreached is the last time at which a caller could not reach the node. It is zero if that was
	// more than 10 minutes ago.
	Unreached time.Time
	// Unable says why the node is avoided, or is "" if it isn't. See Tracker.NoteInability.
	Unable string
	// Implausible names the latest wrong figure of a node that keeps sending wrong reports.
	// Otherwise it is "".
	Implausible string
	// Retry says that the node hasn't failed to create a replica within the last minute. If the
	// node is avoided, it may get a replica that no other node can take.
	Retry bool
}

// Nodes returns the status at now of all nodes that are registered in the view, sorted by id.
func (t *Tracker) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	records, err := t.records.all(v)
	if err != nil {
		return nil, err
	}
	statuses := make([]NodeStatus, len(records))
	for i, record := range records {
		t.fill(&statuses[i], record, now)
	}
	return statuses, nil
}

// Unannounced returns the records for which IsUnannounced is true. They must not be modified.
func (t *Tracker) Unannounced(v state.View) ([]*storagepb.NodeRecord, error) {
	records, err := t.records.all(v)
	return slices.DeleteFunc(records, func(r *storagepb.NodeRecord) bool { return !IsUnannounced(r) }), err
}

// SharedAddress returns an address that several live datanodes advertise, and two of them. It
// returns "" if there is none. Such nodes are refused if they register one after the other: see
// awaitAddress.
func (t *Tracker) SharedAddress(v state.View, now time.Time) (addr string, nodes []metasrv.NodeID) {
	records, _ := t.records.all(v) // a damaged record fails each list of nodes
	first := make(map[string]metasrv.NodeID, len(records))
	for _, record := range records {
		id, addr := metasrv.NodeID(record.GetPeer().GetId()), record.GetPeer().GetAddr()
		if RoleOf(record) != metasrvpb.NodeRole_NODE_ROLE_DATANODE || record.GetLegacy() || !t.holds(id, now) {
			continue
		}
		if other, taken := first[addr]; taken {
			return addr, []metasrv.NodeID{other, id}
		}
		first[addr] = id
	}
	return "", nil
}

// Node returns the status at now of one registered node, or ErrNodeNotFound.
func (t *Tracker) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	record, err := t.records.one(v, id)
	if err != nil {
		return NodeStatus{}, err
	}
	var status NodeStatus
	t.fill(&status, record, now)
	return status, nil
}

func (t *Tracker) fill(s *NodeStatus, record *storagepb.NodeRecord, now time.Time) {
	s.ID = metasrv.NodeID(record.GetPeer().GetId())
	s.Record = record
	s.Role = RoleOf(record)
	h := t.get(s.ID)
	if h == nil {
		s.State = t.stateOf(false, t.silence(t.started, now)-patience(record))
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.beaten {
		s.State = t.stateOf(false, t.silence(t.started, now)-patience(record))
		return
	}
	s.Heard = true
	s.Age = max(0, now.Sub(h.lastBeat))
	s.Unreported = max(s.Age, now.Sub(h.leasable))
	s.State = t.stateOf(true, t.silence(h.leasable, now)-patience(record))
	if s.State == metasrvpb.NodeState_NODE_STATE_LIVE && t.suspects(h, now) {
		s.State = metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	s.Stat = h.stat
	s.Rates = h.rates
	s.ReadLoad = h.reads
	s.Period = h.period
	s.Replicas = len(h.reports)
	s.Anomalies = h.anomalies
	s.Group = h.group.GroupReport
	s.Unable = h.inability.at(now)
	s.Implausible = h.screen.complaint(now)
	s.Retry = now.Sub(h.inability.refused) >= creationPause
	if now.Sub(h.unreached) < unreachedFor {
		s.Unreached = h.unreached
	}
}

// earlyPatience is added to the allowed silence of nodes of the early public protocol. They send a
// heartbeat every 5 s and must stay live for 15 s.
const earlyPatience = 12 * time.Second

func patience(record *storagepb.NodeRecord) time.Duration {
	if record.GetLegacy() {
		return earlyPatience
	}
	return 0
}

// stateOf returns the state of a node by its silence. For a node that wasn't heard, the silence
// counts from the beginning of the term.
func (t *Tracker) stateOf(heard bool, silence time.Duration) metasrvpb.NodeState {
	switch {
	case !heard && silence < t.cfg.Grace:
		return metasrvpb.NodeState_NODE_STATE_UNKNOWN
	case !heard || silence >= t.cfg.DownAfter:
		return metasrvpb.NodeState_NODE_STATE_DOWN
	case silence >= t.cfg.SuspectAfter:
		return metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	return metasrvpb.NodeState_NODE_STATE_LIVE
}
