package datanode

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/client/datanode/internal/leader"
)

const (
	// A target has caught up if its last round was shorter than shortRound. Each round adds
	// fillInterval to this limit, up to longRound, so that a slow machine catches up too.
	shortRound, longRound = 200 * time.Millisecond, 5 * time.Second
	// Writes are throttled if rounds of this length don't get shorter by a quarter.
	laggingRound = 2 * time.Second
	// Each such round lengthens the pauses of writes by throttleStep. The pauses of two targets
	// together must not take a follower out of the in-sync set.
	throttleStep, maxThrottle = 100 * time.Millisecond, leader.StallTimeout / 5
)

// fillPace judges the rounds of a filler by their length.
type fillPace struct {
	previous, patience time.Duration
	// throttle is how long the writes to the sources pause at a time, or 0.
	throttle time.Duration
}

// record records a successful round, and reports whether the target has caught up.
func (p *fillPace) record(took time.Duration) (caughtUp bool) {
	caughtUp = took < min(shortRound+p.patience, longRound)
	if !caughtUp && p.previous > 0 && took > max(laggingRound, p.previous*3/4) {
		p.throttle = min(p.throttle+throttleStep, maxThrottle)
	}
	p.previous, p.patience = took, p.patience+fillInterval
	return caughtUp
}

// throttleSources lets the writes to the local sources pause repeatedly, until stop is called.
// Otherwise a region that is written as fast as it can be copied would never split.
func (f *filler) throttleSources(ctx context.Context, pause time.Duration) (stop func()) {
	if pause == 0 {
		return func() {}
	}
	ctx, stop = context.WithCancel(ctx)
	wait := func(d time.Duration) bool { return sleepUnless(ctx, d, nil, nil) }
	for _, source := range f.sources() {
		f.m.spawn(func() {
			for wait(fillInterval) && !f.m.state(source.Region).isSealed() {
				_ = f.m.withStorage(ctx, source.Region, func(*region, ReplicaState) error { // it fails only with ctx
					wait(pause)
					return nil
				})
			}
		})
	}
	return stop
}
