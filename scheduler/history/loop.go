package history

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// A load window is recorded only if measurements cover at least 1/minWindowDivisor of it. A
	// shorter period is unreliable, because a new metasrv leader may not have heard from all nodes
	// yet.
	minWindowDivisor = 10
	// samplePeriod is the time between two samples of the busiest regions.
	samplePeriod = 10 * time.Second
)

// Loop records the load of regions and datanodes. It runs on the metasrv leader for one raft term.
type Loop struct {
	*Store
	term *control.Term

	// termNumber is the raft term. recordCount is the number of load records written in this term.
	termNumber, recordCount uint64
	// windowSeconds is the length of a load window. It equals load.Window except in tests and
	// demos.
	windowSeconds int64
	// lastMinute and lastWindow are the most recently recorded minute and load window, numbered
	// from the Unix epoch.
	lastMinute, lastWindow int64
	// nodesCollectedAt and regionsCollectedAt are the times at which the loop last read and reset
	// the counters.
	nodesCollectedAt, regionsCollectedAt time.Time
	// sampler accumulates the rates of the busiest regions.
	sampler regionSampler
	// checkedRevision is the revision at which the loop last looked for replaced regions.
	checkedRevision uint64
	// watchRequest holds the regions passed to Watch until the loop picks them up. It is nil
	// otherwise.
	watchRequest atomic.Pointer[[]metasrv.RegionID]
	// nonEmptyNodes is the set of nodes that have had replicas throughout the current load window.
	// It is reset to nil at the start of each window.
	nonEmptyNodes map[uint64]bool
}

// New returns the recording loop for the leader term t. The loop appends to the existing history in
// store.
func New(t *control.Term, store *Store) *Loop {
	now, length := time.Now(), int64(t.LoadWindow()/time.Second)
	return &Loop{
		Store: store, term: t, termNumber: t.Number, windowSeconds: length, lastMinute: now.Unix() / 60, lastWindow: now.Unix() / length, nodesCollectedAt: now, regionsCollectedAt: now,
	}
}

// Run records the loads until ctx is cancelled.
func (l *Loop) Run(ctx context.Context) {
	l.sampler = newRegionSampler(l.BusyRegionIDs()) // includes regions synced since New
	for {
		now := time.Now()
		if !control.Pause(ctx, now.Truncate(samplePeriod).Add(samplePeriod).Sub(now)) {
			return
		}
		l.applyWatchRequest()
		replaceErr := l.recordReplacements(time.Now())
		l.sampler.add(l.term.Tracker.SampleRegions(l.sampler.regions))
		if err := errors.Join(replaceErr, l.updateNonEmptyNodes(ctx), l.recordIfDue(ctx, time.Now())); err != nil && ctx.Err() == nil {
			l.term.Log.Warn("the load of the regions could not be recorded", "error", err)
		}
	}
}

// updateNonEmptyNodes removes the nodes without replicas from nonEmptyNodes.
func (l *Loop) updateNonEmptyNodes(ctx context.Context) error {
	return l.term.Placed.WithCounts(ctx, l.term.View().Revision(), func(counted observed.Counts, _ observed.RecentReplicaCounts, _ uint64) error {
		if l.nonEmptyNodes == nil {
			l.nonEmptyNodes = make(map[uint64]bool, len(counted))
			for id := range counted {
				l.nonEmptyNodes[id] = true
			}
		}
		maps.DeleteFunc(l.nonEmptyNodes, func(id uint64, _ bool) bool { return counted[id].Replicas == 0 })
		return nil
	})
}

// recordIfDue writes the per-minute loads if a minute boundary has passed, and all region loads if
// a window boundary has passed.
func (l *Loop) recordIfDue(ctx context.Context, now time.Time) error {
	m, window := now.Unix()/minute, now.Unix()/l.windowSeconds
	l.lastMinute, l.lastWindow = min(l.lastMinute, m), min(l.lastWindow, window) // the wall clock may have been set back
	if m > l.lastMinute {
		l.lastMinute = m
		l.recordMinute(m*minute, l.term.Tracker.TakeNodeUnits(), now.Sub(l.nodesCollectedAt))
		l.nodesCollectedAt = now
	}
	if window == l.lastWindow {
		return nil
	}
	l.lastWindow = window
	if now.Sub(l.regionsCollectedAt) < l.term.LoadWindow()/minWindowDivisor {
		return nil
	}
	served, registered, err := l.collectRegionLoads(ctx, l.term.View())
	if err != nil {
		return err
	}
	end := window * l.windowSeconds
	elapsed := now.Sub(l.regionsCollectedAt)
	l.recordRegions(ctx, end, served, elapsed)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	l.endWindow(end, registered, elapsed)
	l.regionsCollectedAt = now
	if end%minute == 0 { // the sampler was just flushed, so replacing it loses nothing
		l.sampler = newRegionSampler(l.busiestRegions(maxBusyRegions))
	}
	return nil
}
