package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// statusReader combines the stored records of nodes and groups with their in-memory state.
type statusReader struct {
	cfg      *termConfig
	pauses   *attention
	nodes    *nodeTable
	records  *recordCache
	liveness *failureDetector
	leases   *leaseManager
	failures *failureLog
}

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

// Nodes implements [Tracker.Nodes].
func (r *statusReader) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	records, err := r.records.all(v)
	if err != nil {
		return nil, err
	}
	statuses := make([]NodeStatus, len(records))
	for i, record := range records {
		r.fill(&statuses[i], record, now)
	}
	return statuses, nil
}

// Node implements [Tracker.Node].
func (r *statusReader) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	record, err := r.records.one(v, id)
	if err != nil {
		return NodeStatus{}, err
	}
	var status NodeStatus
	r.fill(&status, record, now)
	return status, nil
}

func (r *statusReader) fill(s *NodeStatus, record *storagepb.NodeRecord, now time.Time) {
	s.ID = metasrv.NodeID(record.GetPeer().GetId())
	s.Record = record
	s.Role = RoleOf(record)
	h := r.nodes.get(s.ID)
	if h == nil {
		s.State = r.liveness.stateOf(false, r.pauses.silence(r.cfg.started, now)-patience(record))
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.arrivals.beaten {
		s.State = r.liveness.stateOf(false, r.pauses.silence(r.cfg.started, now)-patience(record))
		return
	}
	s.Heard = true
	s.Age = max(0, now.Sub(h.arrivals.lastBeat))
	s.Unreported = max(s.Age, now.Sub(h.arrivals.leasable))
	s.State = r.liveness.stateOf(true, r.pauses.silence(h.arrivals.leasable, now)-patience(record))
	if s.State == metasrvpb.NodeState_NODE_STATE_LIVE && r.liveness.suspects(h, now) {
		s.State = metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	s.Stat = h.load.stat
	s.Rates = h.load.rates
	s.ReadLoad = h.load.reads
	s.Period = h.load.period
	s.Replicas = len(h.reports)
	s.Anomalies = h.anomalies
	s.Group = h.group.GroupReport
	s.Unable = h.failures.inability.at(now)
	s.Implausible = h.load.screen.complaint(now)
	s.Retry = now.Sub(h.failures.inability.refused) >= creationPause
	if now.Sub(h.failures.unreached) < unreachedFor {
		s.Unreached = h.failures.unreached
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
