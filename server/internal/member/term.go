package member

import (
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/health"
	"github.com/metasrv/metasrv/internal/tablelimit"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/capacity"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/creation"
	"github.com/metasrv/metasrv/scheduler/failover"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/locks"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/restore"
	"github.com/metasrv/metasrv/scheduler/retention"
	"github.com/metasrv/metasrv/server/internal/recorder"
)

// Term holds the scheduler loops of one leadership term of this member.
type Term struct {
	*control.Term
	Creations *creation.Loop
	Failover  *failover.Loop
	Moves     *moves.Loop
	Restore   *restore.Loop
	Purger    *retention.Purger
	Locks     *locks.Loop
	History   *history.Loop
	Capacity  *capacity.Loop
	Scheduler SchedulerLoop
	Events    *recorder.Recorder
	Limits    *tablelimit.Divider
	// CachedObservation caches the node liveness snapshot of the latest region listing, for reuse
	// by its later pages.
	CachedObservation atomic.Pointer[observed.Cluster]
}

// Term returns the current term, or nil if this member is not the metasrv leader.
func (m *Member) Term() *Term { return m.term.Load() }

// SetTerm publishes t as the current leadership term. nil means that this member is not the leader.
func (m *Member) SetTerm(t *Term) { m.term.Store(t) }

// HeartbeatTracker returns the heartbeat tracker, or nil if this member is not the metasrv leader.
func (m *Member) HeartbeatTracker() *heartbeat.Tracker {
	if t := m.Term(); t != nil {
		return t.Tracker
	}
	return nil
}

// ControlTerm returns the shared state of the scheduler loops, or nil if this member is not the
// metasrv leader.
func (m *Member) ControlTerm() *control.Term {
	if t := m.Term(); t != nil {
		return t.Term
	}
	return nil
}

// PauseReason returns why failover and region moves are halted, or "" if they are not. A halt
// caused by mass node failures is known only to the metasrv leader.
func (m *Member) PauseReason(view state.View) string { return m.ControlTerm().HaltReason(view) }

// SchedulerLoop exposes the in-memory status of the leader's load balancing loop. The status is not
// replicated.
type SchedulerLoop interface {
	// Policies returns the runtime status of each scheduling policy. The caller fills in the modes
	// and decision counts.
	Policies() []*metasrvpb.PolicyStatus
	// Balance returns how evenly the datanodes are used, or nil if that is not known yet.
	Balance() *metasrvpb.LoadBalance
	// WhyNotMoved returns the reasons why the balancer leaves a region in place. Reasons that
	// follow from the replicated state are omitted, because explain.Of reports them.
	WhyNotMoved(metasrv.RegionID) []string
	// FlappingNodes returns the datanodes that have recently failed and recovered repeatedly.
	FlappingNodes() []metasrv.NodeID
	// OverloadNotices describes the datanodes that stay overloaded.
	OverloadNotices() []health.Problem
	// RetryAtMs returns when a policy that was set back acts again, in Unix milliseconds, or 0.
	RetryAtMs(metasrvpb.SchedulerPolicy) int64
}
