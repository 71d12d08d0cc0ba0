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
	// samplePeriod is the time between two rounds. Each round samples the nodes' load and starts
	// approved decisions.
	samplePeriod = 5 * time.Second
	// measurePeriod is how often the loop looks for finished decisions whose effect can be
	// measured.
	measurePeriod = time.Minute
	// hotRegionScanPeriod is how often the busiest regions of hot nodes are selected for per-minute
	// load recording.
	hotRegionScanPeriod = 30 * time.Second
)

// Loop is the load balancing loop. It runs on the metasrv leader for one raft term.
type Loop struct {
	*control.Term
	// MemoryShort reports whether the member is low on memory. While it is, the loop skips
	// planning, which loads all regions into memory. Set it before the loop starts.
	MemoryShort func() bool

	moves   *moves.Loop
	history *history.Loop
	metrics *Metrics

	balancer
	// unstartedDecisions contains the ids of the decisions admitted in this term that still need a
	// procedure.
	unstartedDecisions map[uint64]bool
	// hotRegionsScannedAt is when the busiest regions of hot nodes were last selected.
	hotRegionsScannedAt time.Time
	// placementCheckNotBefore is the earliest time for the next check of disks, placement rules and
	// leader counts. The delay is proportional to the duration of the last plan.
	placementCheckNotBefore time.Time
	// memoryBackoffUntil is when planning may resume after a plan was aborted because of low
	// memory.
	memoryBackoffUntil time.Time

	lastStatus atomic.Pointer[roundStatus]
}

// New returns the load balancing loop for the leader term t.
func New(t *control.Term, m *moves.Loop, h *history.Loop, metrics *Metrics) *Loop {
	return &Loop{
		MemoryShort: func() bool { return false },
		Term:        t, moves: m, history: h, metrics: metrics, balancer: newBalancer(t.LoadWindow(), time.Now()), unstartedDecisions: map[uint64]bool{},
	}
}

// Run balances the load until ctx is cancelled.
func (l *Loop) Run(ctx context.Context) {
	l.metrics.loop.Store(l)
	defer l.metrics.loop.Store(nil)
	for control.Pause(ctx, samplePeriod) {
		if err := l.runRound(ctx, time.Now()); err != nil && ctx.Err() == nil {
			l.Log.Warn("the load could not be balanced yet", "error", err)
		}
	}
}

func (l *Loop) runRound(ctx context.Context, now time.Time) error {
	m, err := l.collectRoundState(now)
	if err != nil {
		return err
	}
	status := l.newStatus(m)
	defer l.publishStatus(m, status)
	if m.view.ClusterVersion() < decision.Since || control.Quarantined(m.view) {
		return nil
	}
	if changed, err := l.retryPolicies(ctx, m); changed {
		return err
	}
	changed, err := l.advanceDecisions(ctx, m)
	if err != nil || changed {
		return err // m is outdated, so leave planning to the next round
	}
	if err := l.evaluatePolicies(ctx, m); err != nil {
		return err
	}
	l.watchHotNodes(m)
	return l.planIfDue(ctx, m, status)
}

// collectRoundState collects the input of a round: settings, procedures, decisions and nodes.
// Regions are loaded later, only for planning.
func (l *Loop) collectRoundState(now time.Time) (*roundState, error) {
	m, err := l.readState(now)
	if err != nil {
		return nil, err
	}
	if err := l.recordChangeTimes(m); err != nil {
		return nil, err
	}
	for _, r := range m.procedures {
		if err := observed.CountFills(m.view, r, m.outgoingCopies); err != nil {
			return nil, err
		}
		if !procedure.IsCopyingReplica(r) {
			continue
		}
		region, err := m.cluster.Region(metasrv.RegionID(r.Spec.RegionId))
		if err != nil {
			return nil, err
		}
		m.outgoingCopies[observed.LeaderNode(region)]++
	}
	statuses, err := l.Tracker.Nodes(m.view, now)
	if err != nil {
		return nil, err
	}
	l.addNodes(m, statuses)
	m.replicaLoad = func(node metasrv.NodeID) float64 { return l.sumReplicaLoads(m, statuses, node) }
	return m, nil
}

// readState reads the settings, the running procedures and the open decisions. It is safe for
// concurrent use.
func (l *Loop) readState(now time.Time) (*roundState, error) {
	view := l.View()
	settings, err := decision.SettingsOf(view)
	if err != nil {
		return nil, err
	}
	m := newRoundState(now, settings)
	m.view, m.cluster, m.haltReason = view, observed.New(view, l.Tracker, nil, now), l.HaltReason(view)
	for r, err := range procedure.Running(m.view) {
		if err != nil {
			return nil, err
		}
		m.procedures = append(m.procedures, r)
	}
	for d, err := range decision.OpenDecisions(m.view) {
		if err != nil {
			return nil, err
		}
		m.addOpenDecision(d)
	}
	return m, nil
}
