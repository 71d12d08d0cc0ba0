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
	// A window is recorded only if at least 1/minWindowDivisor of it was measured. In its first
	// minute, a new metasrv leader may not have heard from all nodes.
	minWindowDivisor = 10
	// samplePeriod is the time between two samples of the busiest regions.
	samplePeriod = 10 * time.Second
)

// Loop records the loads of one term of the metasrv leader.
type Loop struct {
	*Store
	term *control.Term

	// termNumber is the raft term. written counts the records of this term.
	termNumber, written uint64
	// windowSeconds is the length of a window, in seconds. That is load.Window, except in tests and
	// demonstrations.
	windowSeconds int64
	// minute and window are the last ones that were recorded, counted since 1970-01-01 UTC.
	minute, window int64
	// nodesCollectedAt and regionsCollectedAt are the times at which the loop last read and reset
	// the counters.
	nodesCollectedAt, regionsCollectedAt time.Time
	// samples accumulates the rates of the busiest regions.
	samples regionSampler
	// watchRequest has the regions of the last call of Watch, or is nil.
	watchRequest atomic.Pointer[[]metasrv.RegionID]
	// nonEmptyNodes has the nodes that had replicas all the time since the last window. It is nil
	// when a window begins.
	nonEmptyNodes map[uint64]bool
}

// New returns the loop of a term. The loop continues the load history in the store.
func New(t *control.Term, store *Store) *Loop {
	now, length := time.Now(), int64(t.LoadWindow()/time.Second)
	return &Loop{
		Store: store, term: t, termNumber: t.Number, windowSeconds: length, minute: now.Unix() / 60, window: now.Unix() / length, nodesCollectedAt: now, regionsCollectedAt: now,
	}
}

// Run records the loads until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	l.samples = newRegionSampler(l.watched()) // also the regions that were copied since New
	for {
		now := time.Now()
		if !control.Pause(ctx, now.Truncate(samplePeriod).Add(samplePeriod).Sub(now)) {
			return
		}
		l.applyWatchRequest()
		l.samples.add(l.term.Tracker.SampleRegions(l.samples.regions))
		if err := errors.Join(l.updateNonEmptyNodes(ctx), l.record(ctx, time.Now())); err != nil && ctx.Err() == nil {
			l.term.Log.Warn("the load of the regions could not be recorded", "error", err)
		}
	}
}

// updateNonEmptyNodes removes the nodes without replicas from nonEmptyNodes.
func (l *Loop) updateNonEmptyNodes(ctx context.Context) error {
	return l.term.Placed.Use(ctx, l.term.View().Revision(), func(counted observed.Counts, _ observed.Arrived, _ uint64) error {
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

// record records the minute if it has ended, and the window if it has ended too.
func (l *Loop) record(ctx context.Context, now time.Time) error {
	m, window := now.Unix()/minute, now.Unix()/l.windowSeconds
	l.minute, l.window = min(l.minute, m), min(l.window, window) // the wall clock may have been set back
	if m > l.minute {
		l.minute = m
		l.recordMinute(m*minute, l.term.Tracker.TakeNodeUnits(), now.Sub(l.nodesCollectedAt))
		l.nodesCollectedAt = now
	}
	if window == l.window {
		return nil
	}
	l.window = window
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
	if end%minute == 0 { // the samples of the last minute are recorded
		l.samples = newRegionSampler(l.chooseBusiest(maxBusyRegions))
	}
	return nil
}
