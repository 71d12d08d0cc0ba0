package autoadmin

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/history"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// samplePeriod is the time between two rounds. Each round takes a sample of the nodes, and
	// starts approved decisions.
	samplePeriod = 5 * time.Second
	// measurePeriod is the time between two searches for decisions whose effect can be measured.
	measurePeriod = time.Minute
	// watchPeriod is the time between two looks at the regions of hot nodes.
	watchPeriod = 30 * time.Second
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

	balancer
	// unstarted has the decisions that were planned in this term and have to be started.
	unstarted map[uint64]bool
	// watched is when the regions of hot nodes were last looked at.
	watched time.Time
	// planRests is the time before which no corrections are planned, because the last plan was
	// long.
	planRests time.Time
	// memoryRests is the time of the next plan after one that was given up for lack of memory.
	memoryRests time.Time

	found atomic.Pointer[findings]
}

// New returns the loop of a term.
func New(t *control.Term, m *moves.Loop, h *history.Loop, metrics *Metrics) *Loop {
	return &Loop{
		MemoryShort: func() bool { return false },
		Term:        t, moves: m, history: h, metrics: metrics, balancer: newBalancer(t.LoadWindow(), time.Now()), unstarted: map[uint64]bool{},
	}
}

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
	if err := l.judge(ctx, m); err != nil {
		return err
	}
	l.watchHotNodes(m)
	return l.plan(ctx, m, found)
}

// observe collects everything but the regions.
func (l *Loop) observe(now time.Time) (*moment, error) {
	m, err := l.momentOf(now)
	if err != nil {
		return nil, err
	}
	if err := l.remember(m); err != nil {
		return nil, err
	}
	for _, r := range m.procedures {
		if !procedure.Copies(r) {
			continue
		}
		region, err := m.seen.Region(metasrv.RegionID(r.Spec.RegionId))
		if err != nil {
			return nil, err
		}
		m.sources[observed.LeaderNode(region)]++
	}
	statuses, err := l.Tracker.Nodes(m.view, now)
	if err != nil {
		return nil, err
	}
	l.assess(m, statuses)
	return m, nil
}

// momentOf returns what the state says at a moment. Any number of goroutines may call it.
func (l *Loop) momentOf(now time.Time) (*moment, error) {
	view := l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return nil, err
	}
	m := newMoment(now, settings)
	m.view, m.seen, m.halted = view, observed.New(view, l.Tracker, nil, now), l.Paused(view)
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
		m.addOpen(d)
	}
	return m, nil
}
