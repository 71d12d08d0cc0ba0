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

// moment is what a round knows.
type moment struct {
	now time.Time
	// view is the state, and seen reads its regions. Only a Loop has them.
	view state.View
	seen *observed.Cluster
	decision.Settings
	procedures []*storagepb.ProcedureRecord
	// sources has the number of copies that each node sends.
	sources map[metasrv.NodeID]int
	// open has the open decisions that change regions, and advice the open ones to split regions.
	open, advice map[metasrv.RegionID]*metasrvpb.Decision
	// nodes has all datanodes, sorted by id.
	nodes  []balance.Node
	barred map[metasrv.NodeID]string
	usage.Capacities
	// halted is why nothing may move, or "".
	halted string
}

func newMoment(now time.Time, settings decision.Settings) *moment {
	return &moment{
		now: now, Settings: settings, sources: map[metasrv.NodeID]int{}, barred: map[metasrv.NodeID]string{},
		open: map[metasrv.RegionID]*metasrvpb.Decision{}, advice: map[metasrv.RegionID]*metasrvpb.Decision{},
	}
}

// addOpen adds a decision without an outcome.
func (m *moment) addOpen(d *metasrvpb.Decision) {
	switch {
	case isChange(d):
		m.open[metasrv.RegionID(d.RegionId)] = d
	case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
		m.advice[metasrv.RegionID(d.RegionId)] = d
	}
}

// on reports whether a policy may plan.
func (m *moment) on(p metasrvpb.SchedulerPolicy) bool {
	return m.Mode(p) != metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// relieves reports whether nodes get relief at once, without a review.
func (m *moment) relieves() bool {
	return m.Mode(metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF) == metasrvpb.PolicyMode_POLICY_MODE_AUTO
}

// position returns the position of a live node, or -1.
func (m *moment) position(node uint64) int {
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
