package autoadmin

import (
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/usage"
)

// roundState is the input of one round of the loop.
type roundState struct {
	now time.Time
	// view is the replicated state, and cluster reads its regions. Both are nil in the simulator.
	view    state.View
	cluster *observed.Cluster
	decision.Settings
	procedures []*storagepb.ProcedureRecord
	// sources has the number of copies that each node sends.
	sources map[metasrv.NodeID]int
	// open has the open decisions that change regions, and advice the open ones to split regions.
	open, splitAdvice map[metasrv.RegionID]*metasrvpb.Decision
	// nodes has all datanodes, sorted by id.
	nodes    []balance.Node
	excluded map[metasrv.NodeID]string
	usage.Capacities
	// halted is why nothing may move, or "".
	halted string
}

func newRoundState(now time.Time, settings decision.Settings) *roundState {
	return &roundState{
		now: now, Settings: settings, sources: map[metasrv.NodeID]int{}, excluded: map[metasrv.NodeID]string{},
		open: map[metasrv.RegionID]*metasrvpb.Decision{}, splitAdvice: map[metasrv.RegionID]*metasrvpb.Decision{},
	}
}

// addOpen adds a decision without an outcome.
func (m *roundState) addOpen(d *metasrvpb.Decision) {
	switch {
	case isChange(d):
		m.open[metasrv.RegionID(d.RegionId)] = d
	case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		m.splitAdvice[metasrv.RegionID(d.RegionId)] = d
	}
}

// isEnabled reports whether a policy may plan.
func (m *roundState) isEnabled(p metasrvpb.SchedulerPolicy) bool {
	return m.Mode(p) != metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// hasAutoRelief reports whether the policy relief acts without a review.
func (m *roundState) hasAutoRelief() bool {
	return m.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
}

// position returns the position of a live node, or -1.
func (m *roundState) position(node uint64) int {
	for i, n := range m.nodes {
		if n.ID == node && n.Live {
			return i
		}
	}
	return -1
}

// isChange reports whether a decision changes a region by a procedure.
func isChange(d *metasrvpb.Decision) bool {
	return d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA || d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
}
