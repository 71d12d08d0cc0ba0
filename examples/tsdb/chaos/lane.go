package main

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv/internal/loadgen"
)

// lane is a sequence of faults. Lanes run concurrently, so faults of different lanes overlap.
type lane struct {
	name string
	// pause is the average time between two faults.
	pause  time.Duration
	faults []fault
	random *rand.Rand
	// exclusive is held during each fault. It is nil if other lanes may inject faults at the same
	// time.
	exclusive sync.Locker
	// queue has the next faults in random order. Each refill has each fault as often as its weight.
	queue []fault
	// skipped has the faults that were not possible. They come first after the next refill.
	skipped []fault
}

// next returns the next fault. Each refill of the queue has every kind of fault, so a long run
// injects all of them.
func (l *lane) next() fault {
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

// requeue adds a fault that was not possible to the next refill, at most once.
func (l *lane) requeue(f fault) {
	if !slices.ContainsFunc(l.skipped, func(other fault) bool { return other.name == f.name }) {
		l.skipped = append(l.skipped, f)
	}
}

// run injects the faults of a lane in a round, until ctx ends. When run returns, the last fault is
// undone or has become a lasting fault.
func (f *injector) run(ctx context.Context, round int, l *lane) {
	for loadgen.Sleep(ctx, jitter(l.random, l.pause)) {
		if fault := l.next(); f.skipsMemberFault(round, l, fault) || !f.tryInject(ctx, l, fault) {
			l.requeue(fault)
		}
	}
}

// tryInject injects a fault of a lane, and reports whether it was possible.
func (f *injector) tryInject(ctx context.Context, l *lane, fault fault) bool {
	// Each fault has its own random generator. So the random numbers that it uses don't change the
	// faults after it.
	r := rand.New(rand.NewPCG(l.random.Uint64(), 0))
	what := f.injectOne(ctx, l, fault, r)
	if what == "" {
		return false
	}
	f.out.Print("  %s: %s", fault.name, what)
	f.countFault(fault.name)
	return true
}

// wasInjected reports whether a fault was injected at least once.
func (f *injector) wasInjected(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.injected[name] > 0
}

// countFault counts a fault. It ends the faults when the run has injected enough of them.
func (f *injector) countFault(name string) {
	f.mu.Lock()
	f.injected[name]++
	f.mu.Unlock()
	if f.maxFaults > 0 && f.total() >= f.maxFaults {
		f.stopFaults()
	}
}

// total returns how many faults were injected.
func (f *injector) total() (sum int) {
	f.forEachFault(func(_ string, made int) { sum += made })
	return sum
}

func (f *injector) injectOne(ctx context.Context, l *lane, fault fault, r *rand.Rand) string {
	if l.exclusive != nil {
		l.exclusive.Lock()
		defer l.exclusive.Unlock()
	}
	return fault.inject(ctx, f, r)
}
