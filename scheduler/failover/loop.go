package failover

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/control"
)

const (
	// Period is the maximum delay between failover rounds. A round starts sooner if a silent node
	// is due to be declared failed.
	Period = 100 * time.Millisecond
	// planTime limits the planning time per round, to leave CPU time for raft and heartbeats. If
	// work remains, the next round starts after roundPause.
	planTime   = 50 * time.Millisecond
	roundPause = 10 * time.Millisecond
	// fullScanPeriod is the interval between checks of all nodes. These checks run even if no node
	// has failed.
	fullScanPeriod = time.Second
)

// Loop runs region failover during one leader term. Only its Status method is safe for concurrent
// use.
type Loop struct {
	*control.Term
	metrics *Metrics
	// status is the result of the latest round, or nil before the first round.
	status atomic.Pointer[Status]

	led leaderIndex
	// scans holds the progress of the region scan for each failed node. failed is the set of failed
	// nodes in the latest round.
	scans  map[metasrv.NodeID]*failedNode
	failed map[metasrv.NodeID]struct{}
	// budget is the planning time allowed per round, normally planTime. planned is the time used in
	// the current round.
	budget, planned time.Duration
	// halt is the reason why failover was suspended in the latest round, if it was. nextFullScan is
	// when all nodes are checked next.
	halt         control.Halt
	nextFullScan time.Time
	// termStart is the time at which the term began.
	termStart time.Time
	// pending tracks the newly elected region leaders until they report that they are leading.
	pending pendingLeaders
	// successorCache caches whether other nodes could lead the regions of a silent node.
	successorCache successorCache
	// waiting holds the regions whose leader is on a live node but must be replaced. Their leases
	// are not renewed, and the election waits for them to expire.
	waiting map[metasrv.RegionID]waitingRegion
}

// New returns the failover loop for term t.
func New(t *control.Term, m *Metrics) *Loop {
	return &Loop{
		Term: t, metrics: m, led: leaderIndex{source: t.Node}, scans: make(map[metasrv.NodeID]*failedNode),
		budget: planTime, termStart: time.Now(),
		pending: pendingLeaders{}, waiting: make(map[metasrv.RegionID]waitingRegion),
	}
}

// Run replaces failed region leaders until ctx is cancelled.
func (f *Loop) Run(ctx context.Context) {
	f.metrics.begin(f)
	defer f.metrics.end()
	for {
		wait, err := f.round(ctx)
		if err != nil && ctx.Err() == nil {
			f.Log.Error("regions of failed nodes could not be checked", "error", err)
			wait = control.RetryPause
		}
		if !control.Pause(ctx, wait) {
			return
		}
	}
}

// round replaces region leaders that can't serve, and returns the pause until the next round.
func (f *Loop) round(ctx context.Context) (time.Duration, error) {
	now := time.Now()
	failed, next := f.Tracker.Failed(now)
	wait := Period
	if err := f.shrinkAfterElections(ctx, now); err != nil {
		return 0, err
	}
	if len(f.pending) > 0 {
		wait = pendingLeaderPeriod
	}
	if !next.IsZero() {
		wait = min(wait, max(0, next.Sub(now)))
	}
	doubtful := len(failed) > 0 || f.mayFail(next, now)
	if !doubtful && now.Before(f.nextFullScan) {
		return wait, nil // avoid taking a state snapshot, which causes copy-on-write
	}
	if err := f.updateIndex(ctx, doubtful); err != nil {
		return 0, err
	}
	due := f.dueForScan(failed, now)
	if len(due) == 0 && now.Before(f.nextFullScan) {
		return wait, nil
	}
	p, err := f.gather(ctx, f.View(), now)
	if err != nil {
		return 0, err
	}
	f.nextFullScan = now.Add(fullScanPeriod)
	if len(f.waiting) > 0 || len(p.Unled) > 0 {
		f.nextFullScan = now.Add(Period)
	}
	more, err := f.act(ctx, p, due)
	if err != nil {
		return 0, err
	}
	if more {
		wait = min(wait, roundPause)
	}
	if err := f.updateIndex(ctx, doubtful); err != nil {
		return 0, err
	}
	f.publish(failed)
	return wait, nil
}

// mayFail reports whether a node may be declared failed so soon that the leader index should be
// built now. next is the earliest time of a failure. mayFail returns false during the term's first
// lease period, to leave CPU time for the reconnecting nodes.
func (f *Loop) mayFail(next, now time.Time) bool {
	return !next.IsZero() && next.Sub(now) <= f.Interval()+2*Period &&
		now.Sub(f.termStart) > heartbeat.HeldFor(f.Settings().Lease)
}

// updateIndex brings the index of region leaders up to date if needed is true, and frees it
// otherwise.
func (f *Loop) updateIndex(ctx context.Context, needed bool) error {
	if !needed {
		f.led.forget()
		return nil
	}
	return f.led.advance(ctx, f.View())
}

// act replaces the region leaders on the given failed nodes and runs repair, unless failover is
// halted. more reports that the round's time budget ran out with work remaining.
func (f *Loop) act(ctx context.Context, p *planner, due []metasrv.NodeID) (more bool, err error) {
	halt, err := f.updateHalt(p)
	if err != nil || halt.Kind != "" {
		f.releaseExcept(nil)
		return false, err
	}
	f.planned = 0
	for _, node := range due {
		if more = f.planned >= f.budget; more {
			break
		}
		if more, err = f.replaceLeaders(ctx, p, node); err != nil {
			return false, err
		}
	}
	return more, f.repair(ctx, p)
}
