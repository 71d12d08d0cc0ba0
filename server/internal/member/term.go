package member

import (
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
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
)

// Term is one term of this member as the metasrv leader. It has the scheduler loops that the
// services call.
type Term struct {
	*control.Term
	Creations *creation.Loop
	Failover  *failover.Loop
	Moves     *moves.Loop
	Restore   *restore.Loop
	Locks     *locks.Loop
	History   *history.Loop
	Capacity  *capacity.Loop
	Scheduler SchedulerLoop
	// Observation is the observation for the latest list of regions. The next pages of the list
	// reuse it.
	Observation atomic.Pointer[observed.Cluster]
}

// Term returns the current term, or nil if this member is not the metasrv leader.
func (m *Member) Term() *Term { return m.term.Load() }

// SetTerm begins a term. With nil, it ends the current term.
func (m *Member) SetTerm(t *Term) { m.term.Store(t) }

// Tracker returns the heartbeat tracker, or nil if this member is not the metasrv leader.
func (m *Member) Tracker() *heartbeat.Tracker {
	if t := m.Term(); t != nil {
		return t.Tracker
	}
	return nil
}

// Control returns what the loops of the current term share, or nil if this member is not the
// metasrv leader.
func (m *Member) Control() *control.Term {
	if t := m.Term(); t != nil {
		return t.Term
	}
	return nil
}

// PauseReason returns why no region is given to another node, or "" if nothing prevents it. Only
// the metasrv leader knows whether too many nodes are silent at once.
func (m *Member) PauseReason(view state.View) string { return m.Control().Paused(view) }

// SchedulerLoop is the loop of the metasrv leader that makes decisions. The services read its
// in-memory status, which is not replicated.
type SchedulerLoop interface {
	// Policies returns the status of each policy in this term. The service adds modes and numbers
	// of decisions.
	Policies() []*metasrvpb.PolicyStatus
	// Balance returns how evenly the datanodes are used, or nil if that is not known yet.
	Balance() *metasrvpb.LoadBalance
	// Stays returns human-readable reasons why a region is not moved. It omits the reasons that
	// package explain derives from the state.
	Stays(metasrv.RegionID) []string
	// Flapping returns the datanodes that have come back several times lately.
	Flapping() []metasrv.NodeID
}
