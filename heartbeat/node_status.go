package heartbeat

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// statusReader combines the stored records of nodes and groups with their in-memory state.
type statusReader struct {
	cfg      *termConfig
	pauses   *pauseDetector
	nodes    *nodeTable
	records  *recordCache
	liveness *failureDetector
	leases   *leaseManager
	failures *failureLog
	suspects *nodehealth.Registry
}

// Rates holds the read, write and compute capacity units per second, over the last report interval.
type Rates struct {
	RCUs, WCUs, CCUs float64
}

// NodeStatus combines a node's registration with its liveness and latest stats.
type NodeStatus struct {
	ID metasrv.NodeID
	// Record is shared and must not be modified.
	Record *storagepb.NodeRecord
	Role   metasrvpb.NodeRole
	State  metasrvpb.NodeState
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
	loadTime loadTime
	// Replicas is the number of replicas that the node reports.
	Replicas  int
	Anomalies Anomalies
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
}

// Nodes implements [Tracker.Nodes].
func (r *statusReader) Nodes(v state.View, now time.Time) ([]NodeStatus, error) {
	records, err := r.records.all(v)
	if err != nil {
		return nil, err
	}
	statuses := make([]NodeStatus, len(records))
	for i, record := range records {
		r.fillStatus(&statuses[i], record, now)
	}
	return statuses, nil
}

// Node implements [Tracker.Node].
func (r *statusReader) Node(v state.View, id metasrv.NodeID, now time.Time) (NodeStatus, error) {
	record, err := r.records.get(v, id)
	if err != nil {
		return NodeStatus{}, err
	}
	var status NodeStatus
	r.fillStatus(&status, record, now)
	return status, nil
}

func (r *statusReader) fillStatus(s *NodeStatus, record *storagepb.NodeRecord, now time.Time) {
	s.ID = metasrv.NodeID(record.GetPeer().GetId())
	s.Record = record
	s.Role = RoleOf(record)
	ns := r.nodes.get(s.ID)
	if ns == nil {
		s.State = r.liveness.stateOf(false, r.pauses.elapsed(r.cfg.started, now)-extraLivenessTimeout(record))
		return
	}
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if !ns.arrivals.received {
		s.State = r.liveness.stateOf(false, r.pauses.elapsed(r.cfg.started, now)-extraLivenessTimeout(record))
		return
	}
	s.Heard, s.Reported, s.Connected = true, ns.arrivals.reported, ns.stream != nil
	s.Age = max(0, now.Sub(ns.arrivals.lastBeat))
	s.Unreported = max(s.Age, now.Sub(ns.arrivals.lastValidBeat))
	s.State = r.liveness.stateOf(true, r.pauses.elapsed(ns.arrivals.lastValidBeat, now)-extraLivenessTimeout(record))
	if s.State == metasrvpb.NodeState_NODE_STATE_LIVE && r.liveness.isSuspect(ns, now) {
		s.State = metasrvpb.NodeState_NODE_STATE_SUSPECT
	}
	s.Stat = ns.load.stat
	s.Rates = ns.load.rates
	s.ReadLoad = ns.load.readLoad
	s.Period, s.loadTime = ns.load.period, ns.load.now()
	s.Replicas = len(ns.reports)
	s.Anomalies = ns.anomalies
	s.ClockOffset = ns.clock.estimate()
	s.Group = ns.group.GroupReport
	s.Unable = ns.failures.backoff.reasonAt(now)
	s.Implausible = ns.load.filter.persistentFault(now)
	s.Retry = now.Sub(ns.failures.backoff.creationFailedAt) >= creationCooldown && ns.stoppingSince.IsZero() && !s.Stat.GetDiskFull()
	if s.StoppingSince = ns.stoppingSince; s.Age < r.cfg.get().DownAfter {
		s.ProtocolError, s.SchemaFailure = ns.protocolError, ns.schemaFailure
	}
	if now.Sub(ns.failures.unreachableAt) < unreachableTTL {
		s.Unreached = ns.failures.unreachableAt
	}
	s.addVerdict(r.suspects.Verdict())
}

// addVerdict makes the scheduler avoid a suspect, and prefer other nodes during its probation.
func (s *NodeStatus) addVerdict(v nodehealth.Verdict) {
	switch s.Fault = v.Of(nodehealth.Party{Node: s.ID}); {
	case s.Fault.Suspect, s.Fault.BlocksRequests():
		s.Unable, s.Retry = s.Fault.String(), false
	case s.Unable == "" && v.Avoids(s.ID):
		s.Unable = "it or one of its replicas has recently failed to serve"
	}
}

// greptimeExtraLivenessTimeout extends the liveness timeouts for nodes of the GreptimeDB protocol.
// They send a heartbeat every 5 s and must stay live for 15 s.
const greptimeExtraLivenessTimeout = 12 * time.Second

func extraLivenessTimeout(record *storagepb.NodeRecord) time.Duration {
	if record.GetLegacy() {
		return greptimeExtraLivenessTimeout
	}
	return 0
}

// FullNodes returns the nodes whose latest report has NodeStat.disk_full, in ascending order.
func (t *Tracker) FullNodes() (full []metasrv.NodeID) {
	for id, ns := range t.reports.nodes.all {
		ns.mu.Lock()
		if ns.load.stat.GetDiskFull() {
			full = append(full, id)
		}
		ns.mu.Unlock()
	}
	slices.Sort(full)
	return full
}
