package autoadmin

import (
	"slices"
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
	// view is the replicated state, and cluster looks up regions in it. Both are nil in the
	// simulator.
	view    state.View
	cluster *observed.Cluster
	decision.Settings
	procedures []*storagepb.ProcedureRecord
	// outgoingCopies counts the outgoing replica copies of each node.
	outgoingCopies map[metasrv.NodeID]int
	// open holds the unfinished moves and leader transfers by region. splitAdvice holds the open
	// splits and merges.
	open, splitAdvice map[metasrv.RegionID]*metasrvpb.Decision
	// nodes lists all datanodes, sorted by id.
	nodes            []balance.Node
	exclusionReasons map[metasrv.NodeID]string
	usage.Capacities
	// replicaLoad sums the loads that the replicas of a node report. It is nil in the simulator.
	replicaLoad func(metasrv.NodeID) float64
	// haltReason is the reason why all scheduling is suspended, or "".
	haltReason string
}

func newRoundState(now time.Time, settings decision.Settings) *roundState {
	return &roundState{
		now: now, Settings: settings, outgoingCopies: map[metasrv.NodeID]int{}, exclusionReasons: map[metasrv.NodeID]string{},
		open: map[metasrv.RegionID]*metasrvpb.Decision{}, splitAdvice: map[metasrv.RegionID]*metasrvpb.Decision{},
	}
}

// addOpenDecision indexes the unfinished decision d by its region.
func (m *roundState) addOpenDecision(d *metasrvpb.Decision) {
	switch {
	case isMoveOrTransfer(d):
		m.open[metasrv.RegionID(d.RegionId)] = d
	case isRepartition(d):
		m.splitAdvice[metasrv.RegionID(d.RegionId)] = d
	}
}

// isPolicyEnabled reports whether the mode of policy p is anything but off.
func (m *roundState) isPolicyEnabled(p metasrvpb.SchedulerPolicy) bool {
	return m.Mode(p) != metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// hasAutoRelief reports whether the relief policy, which unloads hot or full nodes, acts without
// operator approval.
func (m *roundState) hasAutoRelief() bool {
	return m.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
}

// liveNodeIndex returns the index of the given node in m.nodes, or -1 if it is not live.
func (m *roundState) liveNodeIndex(node uint64) int {
	return slices.IndexFunc(m.nodes, func(n balance.Node) bool { return n.ID == node && n.Live })
}

// isMoveOrTransfer reports whether d moves a replica or transfers a region's leadership.
func isMoveOrTransfer(d *metasrvpb.Decision) bool {
	return d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA || d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
}
