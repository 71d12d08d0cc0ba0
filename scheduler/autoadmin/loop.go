package autoadmin

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
	"github.com/metasrv/metasrv/scheduler/usage"
)

const (
	// samplePeriod is the time between two rounds. Each round takes a sample of the nodes, and
	// starts approved decisions.
	samplePeriod = 5 * time.Second
	// measurePeriod is the time between two searches for decisions whose effect can be measured.
	measurePeriod = time.Minute
)

// Loop balances the load in one term.
type Loop struct {
	*control.Term
	// MemoryShort reports whether the member is short of memory. Then the loop doesn't plan,
	// because a plan has all regions in memory. It must be set before the loop starts.
	MemoryShort func() bool

	moves   *moves.Loop
	history *history.Loop
	metrics *Metrics

	// began is the beginning of the term.
	began   time.Time
	usage   *usage.Samples
	speeds  map[metasrv.NodeID]float64
	planner balance.Planner
	budget  budget
	// auto has the time since which this loop has seen each policy in mode auto.
	auto map[metasrvpb.SchedulerPolicy]time.Time
	// unstarted has the decisions that were planned in this term and have to be started.
	unstarted map[uint64]bool
	// changed has the last changes of regions that were seen in this term. The state forgets the
	// procedures of people and repairs when there are many later ones.
	changed lastChanges
	// measured is the time of the last search for decisions to measure.
	measured time.Time
	// memoryRests is the time of the next plan after one that was given up for lack of memory.
	memoryRests time.Time

	found atomic.Pointer[findings]
}

// New returns the loop of a term.
func New(t *control.Term, m *moves.Loop, h *history.Loop, metrics *Metrics) *Loop {
	return &Loop{
		MemoryShort: func() bool { return false },
		Term:        t, moves: m, history: h, metrics: metrics, began: time.Now(), usage: usage.NewSamples(t.LoadWindow()), speeds: map[metasrv.NodeID]float64{},
		auto: map[metasrvpb.SchedulerPolicy]time.Time{}, unstarted: map[uint64]bool{},
		changed: lastChanges{}, planner: balance.Planner{Period: int64(t.LoadWindow() / time.Second)},
	}
}

// settleFor returns how long a new metasrv leader plans nothing. It first has to hear the
// datanodes. The load windows of tests can be shorter than a minute.
func (l *Loop) settleFor() time.Duration { return min(time.Minute, l.LoadWindow()) }

// Run balances the load until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	l.metrics.loop.Store(l)
	defer l.metrics.loop.Store(nil)
	for control.Pause(ctx, samplePeriod) {
		if err := l.round(ctx, time.Now()); err != nil && ctx.Err() == nil {
			l.Log.Warn("the load could not be balanced yet", "error", err)
		}
	}
}

// moment is what a round knows.
type moment struct {
	now  time.Time
	view state.View
	// seen reads the regions of approved decisions. It caches the routes of their tables.
	seen *observed.Cluster
	decision.Settings
	procedures []*storagepb.ProcedureRecord
	// open has the open decisions that change regions, and advice the open ones to split regions.
	open, advice map[metasrv.RegionID]*metasrvpb.Decision
	// nodes has all datanodes, sorted by id.
	nodes  []balance.Node
	barred map[metasrv.NodeID]string
	usage.Capacities
	// halted is why nothing may move, or "".
	halted string
}

func (l *Loop) round(ctx context.Context, now time.Time) error {
	m, err := l.observe(now)
	if err != nil {
		return err
	}
	found := l.findings(m)
	defer l.found.Store(found)
	if m.view.ClusterVersion() < decision.Since || control.Quarantined(m.view) {
		return nil
	}
	changed, err := l.follow(ctx, m)
	if err != nil || changed {
		return err // a plan needs the present state, so the next round plans
	}
	if err := l.measure(ctx, m); err != nil {
		return err
	}
	return l.plan(ctx, m, found)
}

// observe collects everything but the regions.
func (l *Loop) observe(now time.Time) (*moment, error) {
	m, err := l.momentOf(now)
	if err != nil {
		return nil, err
	}
	if err := l.remember(m.view); err != nil {
		return nil, err
	}
	copies := map[metasrv.NodeID]int{}
	for _, r := range m.procedures {
		if procedure.Copies(r) {
			copies[metasrv.NodeID(r.Spec.NodeId)]++
			copies[metasrv.NodeID(r.Spec.TargetNodeId)]++
		}
	}
	statuses, err := l.Tracker.Nodes(m.view, now)
	if err != nil {
		return nil, err
	}
	l.usage.Add(now, statuses, copies)
	l.assess(m, statuses)
	return m, nil
}

// momentOf returns what the state says at a moment. Any number of goroutines may call it.
func (l *Loop) momentOf(now time.Time) (*moment, error) {
	m := &moment{
		now: now, view: l.View(), barred: map[metasrv.NodeID]string{},
		open: map[metasrv.RegionID]*metasrvpb.Decision{}, advice: map[metasrv.RegionID]*metasrvpb.Decision{},
	}
	m.seen = observed.New(m.view, l.Tracker, nil, now)
	m.halted = l.Paused(m.view)
	var err error
	if m.Settings, err = decision.SettingsOf(m.view); err != nil {
		return nil, err
	}
	for r, err := range procedure.Running(m.view) {
		if err != nil {
			return nil, err
		}
		m.procedures = append(m.procedures, r)
	}
	for d, err := range decision.Open(m.view) {
		if err != nil {
			return nil, err
		}
		switch {
		case isChange(d):
			m.open[metasrv.RegionID(d.RegionId)] = d
		case d.Kind == metasrvpb.DecisionKind_DECISION_KIND_SPLIT_REGION:
			m.advice[metasrv.RegionID(d.RegionId)] = d
		}
	}
	return m, nil
}

// assess adds the nodes.
func (l *Loop) assess(m *moment, statuses []heartbeat.NodeStatus) {
	var nodes []datanode
	var reported []usage.Datanode
	for _, s := range statuses {
		if s.Role != metasrvpb.NodeRole_NODE_ROLE_FRONTEND {
			n := datanodeOf(s, l.usage)
			nodes, reported = append(nodes, n), append(reported, n.Datanode)
		}
	}
	m.Capacities = usage.CapacitiesOf(reported)
	for i, n := range nodes {
		b := n.balanced(&m.Capacities, i, l.speeds[n.id])
		l.speeds[n.id] = b.Speed
		m.nodes = append(m.nodes, b)
		if n.barred != "" {
			m.barred[n.id] = n.barred
		}
	}
}

// on reports whether a policy may plan.
func (m *moment) on(p metasrvpb.SchedulerPolicy) bool {
	return m.Mode(p) != metasrvpb.PolicyMode_POLICY_MODE_OFF
}

// isChange reports whether a decision changes a region by a procedure.
func isChange(d *metasrvpb.Decision) bool {
	return d.Kind == metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA || d.Kind == metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER
}
