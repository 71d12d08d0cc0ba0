package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/liveness"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// NodeStatus combines a node's registration with its liveness and latest stats.
type NodeStatus struct {
	ID metasrv.NodeID
	// Record is shared and must not be modified.
	Record *storagepb.NodeRecord
	Role   metasrvpb.NodeRole
	State  metasrvpb.NodeState
	// CohortVersion is the data version of a datanode's cohort, and DataVersions is the range that
	// its program supports. If LacksDataVersion is true, the node must get no replica.
	CohortVersion    uint32
	DataVersions     *metasrvpb.DataVersionRange
	LacksDataVersion bool
	// Heard is true if a heartbeat has arrived in this term. Otherwise the fields below are zero.
	Heard bool
	// Reported is true if one of these heartbeats had a valid report.
	Reported bool
	// Connected is true while the node has an open heartbeat stream.
	Connected bool
	// Age is the time since the last heartbeat.
	Age time.Duration
	// Unreported is the time since the last heartbeat with a valid report. It exceeds Age if the
	// node sends heartbeats but can't produce reports.
	Unreported time.Duration
	// Stat is the last report, or nil if there is none. It is shared and must not be modified.
	Stat *metasrvpb.NodeStat
	// Rates are zero until there is a report with a known interval.
	Rates Rates
	// ReadLoad is the larger of the read rate and the weighted compute rate, in read capacity units
	// per second.
	ReadLoad float64
	// Period is the time that the counters of the last report cover, or 0 if it is unknown.
	Period time.Duration
	// loadTime is the end of that period.
	loadTime reports.LoadTime
	// Replicas is the number of replicas that the node reports.
	Replicas  int
	Anomalies Anomalies
	// StoredDataVersion is the highest data version in these replicas, or 0.
	StoredDataVersion uint32
	// Group is the node's report about its group.
	Group GroupReport
	// Unreached is when a client last reported that it could not reach the node. It is zero if that
	// was more than 10 minutes ago.
	Unreached time.Time
	// Unable is the reason why the scheduler is backing off from the node, or "". See
	// Tracker.NoteFailure.
	Unable string
	// Fault is why the node can't serve although it sends heartbeats. Its Cause is 0 if it can.
	Fault nodehealth.Finding
	// Unsteady is true if the heartbeats of the running process have recently stopped for a time.
	Unsteady bool
	// InAvoidedZone is true if the node's zone can't reach another zone, or couldn't a short time
	// ago. The node should get no region leaders.
	InAvoidedZone bool
	// Implausible describes the last discarded stat if the node persistently reports implausible
	// values. Otherwise it is "".
	Implausible string
	// Retry is true if the node may get a replica as a last resort, even during a backoff. It is
	// false for one minute after a failed replica creation.
	Retry bool
	// ProtocolError describes a mistake in the node's heartbeats, or is "".
	ProtocolError string
	// SchemaFailure is the node's first replica that doesn't store its schema.
	SchemaFailure SchemaFailure
	// StoppingSince is when the node's process announced an orderly stop, or zero.
	StoppingSince time.Time
	// ClockOffset is how far the node's wall clock is ahead of this member's clock.
	ClockOffset time.Duration
	// RoundTripUs is the round trip between a live node and this member, in microseconds, or 0.
	RoundTripUs uint64
	// PeerRoundTrips has the round trips of a live node to other datanodes, sorted by id. It is
	// shared and must not be modified.
	PeerRoundTrips []*metasrvpb.PeerRoundTrip
}

// Nodes returns the status of all nodes registered in v, sorted by id.
func (t *Tracker) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	records, err := t.records.All(v)
	if err != nil {
		return nil, err
	}
	statuses := make([]NodeStatus, len(records))
	hasCohorts := registry.AnyCohort(v)
	for i, record := range records {
		t.fillStatus(&statuses[i], record, now)
		statuses[i].addDataVersion(v, hasCohorts)
	}
	return statuses, nil
}

// Node returns the status of the node with the given id, or ErrNodeNotFound.
func (t *Tracker) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	record, err := t.records.Get(v, id)
	if err != nil {
		return NodeStatus{}, err
	}
	var status NodeStatus
	t.fillStatus(&status, record, now)
	status.addDataVersion(v, registry.AnyCohort(v))
	return status, nil
}

func (t *Tracker) fillStatus(s *NodeStatus, record *storagepb.NodeRecord, now time.Time) {
	s.ID = metasrv.NodeID(record.GetPeer().GetId())
	s.Record = record
	s.Role = RoleOf(record)
	ns := t.nodes.Get(s.ID)
	if ns == nil {
		s.State = t.liveness.State(&liveness.Arrivals{}, record, now)
		return
	}
	ns.Lock()
	defer ns.Unlock()
	s.State = t.liveness.State(&ns.Arrivals, record, now)
	if !ns.Arrivals.Received {
		return
	}
	s.Heard, s.Reported, s.Connected = true, ns.Arrivals.Reported, ns.IsConnected()
	s.Age = max(0, now.Sub(ns.Arrivals.LastBeat))
	s.Unreported = max(s.Age, now.Sub(ns.Arrivals.LastValidBeat))
	s.Stat = ns.Reports.Load.Stat
	s.Rates = ns.Reports.Load.Rates
	s.ReadLoad = ns.Reports.Load.ReadLoad
	s.Period, s.loadTime = ns.Reports.Load.Period, ns.Reports.Load.Now()
	s.Replicas = len(ns.Reports.Replicas)
	s.DataVersions = ns.Reports.DataVersions.Supported
	s.StoredDataVersion = ns.Reports.DataVersions.Stored
	s.Anomalies = ns.Reports.Anomalies
	s.ClockOffset = ns.Reports.ClockOffset()
	if s.State == metasrvpb.NodeState_NODE_STATE_LIVE {
		s.RoundTripUs = ns.RoundTrips.LeaderUs
		s.PeerRoundTrips = ns.RoundTrips.Peers
	}
	s.Group = ns.Group.GroupReport
	s.Unable = ns.Failures.BackoffReason(now)
	s.Implausible = ns.Reports.PersistentFault(now)
	s.Retry = ns.Failures.MayRetryCreation(now) && ns.StoppingSince.IsZero() && !s.Stat.GetDiskFull()
	if s.StoppingSince = ns.StoppingSince; s.Age < t.cfg.Get().DownAfter {
		s.ProtocolError, s.SchemaFailure = ns.ProtocolError, ns.Comparison.SchemaFailure
	}
	s.Unreached = ns.Failures.Unreached(now)
	s.addVerdict(t.suspects.Verdict())
}

// addVerdict makes the scheduler avoid a suspect, and prefer other nodes during its probation.
func (s *NodeStatus) addVerdict(v nodehealth.Verdict) {
	s.Unsteady = v.IsUnsteady(s.ID)
	s.InAvoidedZone = v.AvoidsZoneOf(s.ID)
	switch s.Fault = v.Of(nodehealth.Party{Node: s.ID}); {
	case s.Fault.Suspect, s.Fault.BlocksRequests():
		s.Unable, s.Retry = s.Fault.String(), false
	case s.Unable == "" && v.Avoids(s.ID):
		s.Unable = "it or one of its replicas has recently failed to serve"
	}
}

// HasLeft reports whether the node was drained and has announced its stop. Its silence then says
// nothing about the network. A new metasrv leader doesn't know of earlier announcements, so it
// assumes one for a drained node until it hears that node.
func (s *NodeStatus) HasLeft() bool {
	return s.Record.GetDrain() == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED && (!s.Heard || !s.StoppingSince.IsZero())
}

// RecentLoad returns the load of one of the node's replicas, up to the node's last report.
func (s *NodeStatus) RecentLoad(r *RegionReport) RecentLoad {
	return reports.RecentLoadAt(r, s.loadTime)
}

// FailedNodes returns the datanodes that have been silent for longer than a lease, and whose leases
// have all expired. This includes leases from previous metasrv leaders. next is the earliest time
// at which another node could fail, or zero.
//
// It considers the datanodes that have replicas or have sent a heartbeat in this term, even if they
// don't use leases.
func (t *Tracker) FailedNodes(now time.Time) (failed []metasrv.NodeID, next time.Time) {
	since := t.pauses.LastResume()
	for id, ns := range t.nodes.All {
		ns.Lock()
		at, frontend := t.nodes.FailureDeadline(ns, since), ns.Frontend
		ns.Unlock()
		switch {
		case frontend:
		case !now.Before(at):
			failed = append(failed, id)
		case next.IsZero() || at.Before(next):
			next = at
		}
	}
	return failed, next
}

// HasFailed reports whether the given node has been silent for longer than a lease, and all its
// leases have expired.
func (t *Tracker) HasFailed(node metasrv.NodeID, now time.Time) bool {
	ns := t.nodes.Get(node)
	if ns == nil {
		return !now.Before(t.nodes.FailureDeadline(t.nodes.NewNode(), t.pauses.LastResume()))
	}
	ns.Lock()
	defer ns.Unlock()
	return !now.Before(t.nodes.FailureDeadline(ns, t.pauses.LastResume()))
}

// Silence returns the time since the node's last valid report, or since the start of the term if it
// has sent no heartbeat. Pauses of this process don't count. s must have been obtained with the
// same value of now.
func (t *Tracker) Silence(s NodeStatus, now time.Time) time.Duration {
	if !s.Heard {
		return t.pauses.Elapsed(t.cfg.Started, now)
	}
	return t.pauses.Elapsed(now.Add(-s.Unreported), now)
}
