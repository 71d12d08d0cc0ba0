package failover

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/internal/repair"
)

const (
	// Period is the maximum delay between failover rounds. A round starts sooner if a silent node
	// is due to be declared failed.
	Period = 100 * time.Millisecond
	// maxPlanningTime limits the planning time per round, to leave CPU time for raft and
	// heartbeats. If work remains, the next round starts after roundPause.
	maxPlanningTime = 50 * time.Millisecond
	roundPause      = 10 * time.Millisecond
	// fullScanPeriod is the interval between checks of all nodes. These checks run even if no node
	// has failed.
	fullScanPeriod = time.Second
)

// Loop runs region failover during one leader term. Only Status and Recover are safe for
// concurrent use.
type Loop struct {
	*control.Term
	// Observer is optional. It must be set before Run.
	Observer Observer
	metrics  *Metrics
	// status is the result of the latest round, or nil before the first round.
	status atomic.Pointer[Status]

	leaderIndex leaderIndex
	// scans holds the progress of the region scan for each failed node. failed is the set of failed
	// nodes in the latest round.
	scans  map[metasrv.NodeID]*failedNode
	failed map[metasrv.NodeID]struct{}
	// planningBudget is the planning time allowed per round, normally maxPlanningTime.
	// planningTimeUsed is the time used in the current round.
	planningBudget, planningTimeUsed time.Duration
	// halt is the reason why failover was suspended in the latest round, if it was. nextFullScan is
	// when all nodes are checked next.
	halt         control.Halt
	nextFullScan time.Time
	// termStart is the time at which the term began.
	termStart time.Time
	// pending tracks the newly elected region leaders until they report that they are leading.
	pending pendingLeaders
	// takeovers holds the unfinished takeovers, by the node of the former leaders.
	takeovers map[metasrv.NodeID]*Takeover
	// successorCache caches whether other nodes could lead the regions of a silent node.
	successorCache successorCache
	// awaitingLeaseExpiry holds the regions whose leader is on a live node but must be replaced.
	// Their leases are not renewed, and the election waits for them to expire.
	awaitingLeaseExpiry map[metasrv.RegionID]expiringLease
	// failedOpenings counts the owners that have failed to open each shared region.
	failedOpenings repair.DamageBackoff
	// storeRecoveries has the shared regions that an operator recovers.
	storeRecoveries storeRecoveries
	// handovers holds the regions whose leases are withheld from stopping or unfit leaders, with
	// their nodes. nextVerdict and nextUnfitScan are when judge and planUnfitLeaders are due.
	handovers                  map[metasrv.RegionID]metasrv.NodeID
	nextVerdict, nextUnfitScan time.Time
}

// New returns the failover loop for term t.
func New(t *control.Term, m *Metrics) *Loop {
	return &Loop{
		Term: t, metrics: m, leaderIndex: leaderIndex{source: t.Node}, scans: make(map[metasrv.NodeID]*failedNode),
		planningBudget: maxPlanningTime, termStart: time.Now(), handovers: map[metasrv.RegionID]metasrv.NodeID{},
		pending: pendingLeaders{}, awaitingLeaseExpiry: make(map[metasrv.RegionID]expiringLease),
		takeovers: map[metasrv.NodeID]*Takeover{}, failedOpenings: repair.DamageBackoff{},
	}
}

// Run replaces failed region leaders until ctx is cancelled.
func (f *Loop) Run(ctx context.Context) {
	f.metrics.beginTerm(f)
	defer f.metrics.endTerm()
	for {
		wait, err := f.runRound(ctx)
		if err != nil && ctx.Err() == nil {
			f.Log.Error("regions of failed nodes could not be checked", "error", err)
			wait = control.RetryPause
		}
		if !control.Pause(ctx, wait) {
			return
		}
	}
}

// runRound replaces region leaders that can't serve, and returns the pause until the next round.
func (f *Loop) runRound(ctx context.Context) (time.Duration, error) {
	now := time.Now()
	failed, next := f.Tracker.FailedNodes(now)
	// With thousands of silent nodes, one is due at any moment. Limit the share of time for finding
	// them.
	wait, minWait := Period, 20*time.Since(now)
	if err := f.shrinkInSyncSetsAfterElections(ctx, now); err != nil {
		return 0, err
	}
	f.reportTakeovers(now)
	f.judge(now)
	handsOver, err := f.relieveStoppingNodes(ctx, now)
	if err != nil && ctx.Err() == nil { // failover must go on
		f.Log.Warn("regions of a stopping datanode could not be handed over", "error", err)
	}
	if len(f.pending) > 0 || handsOver {
		wait = pendingLeaderPollInterval
	}
	if !next.IsZero() {
		wait = min(wait, max(minWait, next.Sub(now)))
	}
	doubtful := len(failed) > 0 || f.isFailureImminent(next, now)
	if !doubtful && now.Before(f.nextFullScan) {
		return wait, nil // avoid taking a state snapshot, which causes copy-on-write
	}
	if err := f.updateIndex(ctx, doubtful); err != nil {
		return 0, err
	}
	due := f.nodesDueForScan(failed, now)
	if len(due) == 0 && now.Before(f.nextFullScan) {
		return wait, nil
	}
	p, err := f.newPlanner(ctx, f.View(), now)
	if err != nil {
		return 0, err
	}
	p.UpdateBlockedOpenings()
	f.nextFullScan = now.Add(fullScanPeriod)
	if len(f.awaitingLeaseExpiry) > 0 || len(p.Unled) > 0 {
		f.nextFullScan = now.Add(Period)
	}
	more, err := f.failOverAndRepair(ctx, p, due)
	if err != nil {
		return 0, err
	}
	if more {
		wait = min(wait, roundPause)
	}
	if err := f.updateIndex(ctx, doubtful); err != nil {
		return 0, err
	}
	f.publishStatus(failed)
	return wait, nil
}

// isFailureImminent reports whether next, the earliest time at which a node may be declared failed,
// is close enough to start building the leader index. Building is expensive, so the result is false
// during the term's first lease period, while all nodes reconnect.
func (f *Loop) isFailureImminent(next, now time.Time) bool {
	return !next.IsZero() && next.Sub(now) <= f.Interval()+2*Period &&
		now.Sub(f.termStart) > heartbeat.LeaseWithMargin(f.Tracker.Config().Lease)
}

// updateIndex brings the index of region leaders up to date if needed is true, and frees it
// otherwise.
func (f *Loop) updateIndex(ctx context.Context, needed bool) error {
	if !needed {
		f.leaderIndex.reset()
		return nil
	}
	return f.leaderIndex.advance(ctx, f.View())
}

// failOverAndRepair replaces the region leaders on the given failed nodes and runs repair. While
// failover is halted, only shared regions are opened again on their own nodes. more reports that
// the round's time budget ran out with work remaining.
func (f *Loop) failOverAndRepair(ctx context.Context, p *planner, due []metasrv.NodeID) (more bool, err error) {
	halt, err := f.updateHalt(p)
	if err != nil {
		f.allowLeasesExcept(nil)
		return false, err
	}
	if p.halted = halt.Kind != ""; p.halted {
		return false, f.repairRegions(ctx, p, p.absentSharedRegions())
	}
	f.planningTimeUsed = 0
	for _, node := range due {
		if more = f.planningTimeUsed >= f.planningBudget; more {
			break
		}
		if more, err = f.replaceLeaders(ctx, p, node); err != nil {
			return false, err
		}
	}
	return more, f.repair(ctx, p)
}
