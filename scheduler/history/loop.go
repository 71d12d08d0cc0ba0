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
	// shortestPart is the shortest part of a window from which the load of regions is computed. In
	// its first minute, a new metasrv leader may not have heard all nodes.
	shortestPart = 10
	// samplePeriod is the time between two samples of the busiest regions.
	samplePeriod = 10 * time.Second
)

// Loop records the loads of one term of the metasrv leader.
type Loop struct {
	*Store
	term *control.Term

	// number is that of the term, and written is the number of its records.
	number, written uint64
	// length is the length of a window, in seconds. That is load.Window, except in tests and
	// demonstrations.
	length int64
	// minute and window are the last ones that were recorded, counted since 1970-01-01 UTC.
	minute, window int64
	// nodesTaken and regionsTaken are the times at which the loop last took the counters.
	nodesTaken, regionsTaken time.Time
	// samples has the busiest regions.
	samples samples
	// asked has the regions of the last call of Watch, or is nil.
	asked atomic.Pointer[[]metasrv.RegionID]
	// filled has the nodes that had replicas all the time since the last window. It is nil when a
	// window begins.
	filled map[uint64]bool
}

// New returns the loop of a term. It goes on with the past in the store.
func New(t *control.Term, past *Store) *Loop {
	now, length := time.Now(), int64(t.LoadWindow()/time.Second)
	return &Loop{
		Store: past, term: t, number: t.Number, length: length, minute: now.Unix() / 60, window: now.Unix() / length, nodesTaken: now, regionsTaken: now,
	}
}

// Run records the loads until ctx ends.
func (l *Loop) Run(ctx context.Context) {
	l.samples = newSamples(l.watched()) // also the regions that were copied since New
	for {
		now := time.Now()
		if !control.Pause(ctx, now.Truncate(samplePeriod).Add(samplePeriod).Sub(now)) {
			return
		}
		l.watchAsked()
		l.samples.add(l.term.Tracker.SampleRegions(l.samples.regions))
		if err := errors.Join(l.count(ctx), l.record(ctx, time.Now())); err != nil && ctx.Err() == nil {
			l.term.Log.Warn("the load of the regions could not be recorded", "error", err)
		}
	}
}

// count updates filled.
func (l *Loop) count(ctx context.Context) error {
	return l.term.Placed.Use(ctx, l.term.View().Revision(), func(counted observed.Counts, _ observed.Arrived, _ uint64) error {
		if l.filled == nil {
			l.filled = make(map[uint64]bool, len(counted))
			for id := range counted {
				l.filled[id] = true
			}
		}
		maps.DeleteFunc(l.filled, func(id uint64, _ bool) bool { return counted[id].Replicas == 0 })
		return nil
	})
}

// record records the minute if it has ended, and the window if it has ended too.
func (l *Loop) record(ctx context.Context, now time.Time) error {
	m, window := now.Unix()/minute, now.Unix()/l.length
	l.minute, l.window = min(l.minute, m), min(l.window, window) // the wall clock may have been set back
	if m > l.minute {
		l.minute = m
		l.recordMinute(m*minute, l.term.Tracker.TakeNodeUnits(), now.Sub(l.nodesTaken))
		l.nodesTaken = now
	}
	if window == l.window {
		return nil
	}
	l.window = window
	if now.Sub(l.regionsTaken) < l.term.LoadWindow()/shortestPart {
		return nil
	}
	served, registered, err := l.takeRegions(ctx, l.term.View())
	if err != nil {
		return err
	}
	end := window * l.length
	taken := now.Sub(l.regionsTaken)
	l.recordRegions(ctx, end, served, taken)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	l.endWindow(end, registered, taken)
	l.regionsTaken = now
	if end%minute == 0 { // the samples of the last minute are recorded
		l.samples = newSamples(l.chooseBusiest(busiest))
	}
	return nil
}
