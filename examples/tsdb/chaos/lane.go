package main

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// faultLane is a sequence of faults. Lanes run concurrently, so faults of different lanes overlap.
type faultLane struct {
	name string
	// meanPause is the average time between two faults.
	meanPause time.Duration
	faults    []fault
	random    *rand.Rand
	// changesTables gives the lane a head start in each round.
	changesTables bool
	// exclusive, if not nil, is locked during each fault of this lane.
	exclusive sync.Locker
	// queue holds the upcoming faults in random order. When it is refilled, each fault appears as
	// often as its weight.
	queue []fault
	// skipped holds the faults that could not be injected. The next refill puts them at the front
	// of queue.
	skipped []fault
}

// next returns the next fault. Each refill of the queue has every kind of fault, so a long run
// injects all of them.
func (l *faultLane) next() fault {
	if len(l.queue) == 0 {
		for _, f := range l.faults {
			l.queue = append(l.queue, slices.Repeat([]fault{f}, f.weight)...)
		}
		l.random.Shuffle(len(l.queue), func(i, j int) { l.queue[i], l.queue[j] = l.queue[j], l.queue[i] })
		l.queue, l.skipped = append(l.skipped, l.queue...), nil
	}
	first := l.queue[0]
	l.queue = l.queue[1:]
	return first
}

// requeue schedules f, which could not be injected, for the next refill of the queue. It ignores
// duplicates.
func (l *faultLane) requeue(f fault) {
	if !slices.ContainsFunc(l.skipped, func(other fault) bool { return other.name == f.name }) {
		l.skipped = append(l.skipped, f)
	}
}

// runLane injects the lane's faults one after another until ctx is done. When it returns, each
// fault has been undone, or registered as a lastingFault to be undone later.
func (f *faultInjector) runLane(ctx context.Context, round int, l *faultLane) {
	for loadgen.Sleep(ctx, jitter(l.random, l.meanPause)) {
		if fault := l.next(); f.shouldSkipMemberFault(round, l, fault) || !f.tryInject(ctx, l, fault) {
			l.requeue(fault)
		}
	}
}

// tryInject injects, logs and counts fault. It returns false if the fault was not possible.
func (f *faultInjector) tryInject(ctx context.Context, l *faultLane, fault fault) bool {
	// Give each fault its own generator, so that its random draws don't affect later faults.
	return f.injectSeeded(ctx, l, fault, l.random.Uint64())
}

// injectSeeded is like tryInject, with the seed of the fault's generator. It records the attempt.
func (f *faultInjector) injectSeeded(ctx context.Context, l *faultLane, fault fault, seed uint64) bool {
	e := &faultEvent{lane: l.name, fault: fault.name, seed: seed}
	f.recorder.add(e)
	what := f.injectOne(ctx, l, fault, rand.New(rand.NewPCG(seed, 0)))
	e.outcome = cmp.Or(what, "not completed")
	if what == "" {
		return false
	}
	f.out.Print("  %s: %s", fault.name, what)
	f.countFault(fault.name)
	return true
}

// wasInjected reports whether a fault was injected at least once.
func (f *faultInjector) wasInjected(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.injected[name] > 0
}

// countFault records one injection of the named fault, and stops fault injection at maxFaults.
func (f *faultInjector) countFault(name string) {
	f.mu.Lock()
	f.injected[name]++
	f.mu.Unlock()
	if f.maxFaults > 0 && f.totalInjected() >= f.maxFaults {
		f.stopFaults()
	}
}

// totalInjected returns how many faults were injected.
func (f *faultInjector) totalInjected() (sum int) {
	f.forEachFault(func(_ string, count int) { sum += count })
	return sum
}

func (f *faultInjector) injectOne(ctx context.Context, l *faultLane, fault fault, r *rand.Rand) string {
	if l.exclusive != nil {
		l.exclusive.Lock()
		defer l.exclusive.Unlock()
	}
	return fault.inject(ctx, f, r)
}
