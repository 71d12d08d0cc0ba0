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
	// Period is the longest pause between two rounds. A round begins earlier if a node is known to
	// fail earlier.
	Period = 100 * time.Millisecond
	// planTime limits the time that a round plans. If work is left, the next round begins after
	// roundPause. Raft and heartbeats need the same processors.
	planTime   = 50 * time.Millisecond
	roundPause = 10 * time.Millisecond
	// fullScanPeriod is the time between two rounds that check all nodes, even if no node has
	// failed.
	fullScanPeriod = time.Second
)

// Loop runs the failover of one term. Only one goroutine may use it, except for Status.
type Loop struct {
	*control.Term
	metrics *Metrics
	// status is the result of the latest round, or nil before the first round.
	status atomic.Pointer[Status]

	led leaderIndex
	// scans has the failed nodes that were scanned. failed has all failed nodes of the latest
	// round.
	scans  map[metasrv.NodeID]*failedNode
	failed map[metasrv.NodeID]struct{}
	// budget is planTime. planned is the part of it that the current round has used.
	budget, planned time.Duration
	// halt is the halt of the latest round. nextFullScan is the time of the next round that checks
	// all nodes.
	halt         control.Halt
	nextFullScan time.Time
	// termStart is the time at which the term began.
	termStart time.Time
	// pending has the elected leaders that may not lead yet.
	pending pendingLeaders
	// successorCache caches whether other nodes could lead the regions of a silent node.
	successorCache successorCache
	// waiting has the regions that are withheld from a live node until the node's lease ends.
	waiting map[metasrv.RegionID]waitingRegion
}

// New returns the failover loop of a term.
func New(t *control.Term, m *Metrics) *Loop {
	return &Loop{
		Term: t, metrics: m, led: leaderIndex{source: t.Node}, scans: make(map[metasrv.NodeID]*failedNode),
		budget: planTime, termStart: time.Now(),
		pending: pendingLeaders{}, waiting: make(map[metasrv.RegionID]waitingRegion),
	}
}

// Run gives the regions of failed nodes to other nodes, until ctx ends.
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
		return wait, nil // returns without a view, because a view costs copy-on-write pages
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

// mayFail reports whether the next possible failure of a node is so near that regions must be
// counted now. next is the time of that failure. During the first lease of a term, mayFail returns
// false. All nodes are reconnecting then, and need the processors.
func (f *Loop) mayFail(next, now time.Time) bool {
	return !next.IsZero() && next.Sub(now) <= f.Interval()+2*Period &&
		now.Sub(f.termStart) > heartbeat.HeldFor(f.Settings().Lease)
}

// updateIndex updates the index of region leaders if a leader may have to be replaced. Otherwise it
// drops the index.
func (f *Loop) updateIndex(ctx context.Context, needed bool) error {
	if !needed {
		f.led.forget()
		return nil
	}
	return f.led.advance(ctx, f.View())
}

// act gives the regions of failed nodes to other nodes, unless there is a halt. more is true if the
// time of the round is used up and work is left.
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
