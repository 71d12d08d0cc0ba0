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
	// alone is held during each fault. It is nil if other lanes may make faults at the same time.
	alone sync.Locker
	// deck has the next faults in random order. A new deck has each fault as often as its weight.
	deck []fault
	// undone has the faults of this deck that were not possible. They come first in the next deck.
	undone []fault
}

// next returns the next fault. Each deck has every kind of fault, so a long run makes all of them.
func (l *lane) next() fault {
	if len(l.deck) == 0 {
		for _, f := range l.faults {
			l.deck = append(l.deck, slices.Repeat([]fault{f}, f.weight)...)
		}
		l.random.Shuffle(len(l.deck), func(i, j int) { l.deck[i], l.deck[j] = l.deck[j], l.deck[i] })
		l.deck, l.undone = append(l.undone, l.deck...), nil
	}
	first := l.deck[0]
	l.deck = l.deck[1:]
	return first
}

// again adds a fault that was not possible to the next deck, at most once.
func (l *lane) again(f fault) {
	if !slices.ContainsFunc(l.undone, func(other fault) bool { return other.name == f.name }) {
		l.undone = append(l.undone, f)
	}
}

// run makes the faults of a lane in a storm, until ctx ends. When run returns, the last fault is
// undone or has become a lasting fault.
func (f *faults) run(ctx context.Context, storm int, l *lane) {
	for loadgen.Sleep(ctx, spread(l.random, l.pause)) {
		if fault := l.next(); f.sparesMembers(storm, l, fault) || !f.try(ctx, l, fault) {
			l.again(fault)
		}
	}
}

// try makes a fault of a lane, and reports whether it was possible.
func (f *faults) try(ctx context.Context, l *lane, fault fault) bool {
	// Each fault has its own random generator. So the random numbers that it uses don't change the
	// faults after it.
	r := rand.New(rand.NewPCG(l.random.Uint64(), 0))
	what := f.makeOne(ctx, l, fault, r)
	if what == "" {
		return false
	}
	f.out.Print("  %s: %s", fault.name, what)
	f.note(fault.name)
	return true
}

// wasMade reports whether a fault was made at least once.
func (f *faults) wasMade(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.made[name] > 0
}

// note counts a fault. It ends the faults when the run has made enough of them.
func (f *faults) note(name string) {
	f.mu.Lock()
	f.made[name]++
	f.mu.Unlock()
	if f.maxFaults > 0 && f.total() >= f.maxFaults {
		f.chaos.end()
	}
}

// total returns how many faults were made.
func (f *faults) total() (sum int) {
	f.each(func(_ string, made int) { sum += made })
	return sum
}

func (f *faults) makeOne(ctx context.Context, l *lane, fault fault, r *rand.Rand) string {
	if l.alone != nil {
		l.alone.Lock()
		defer l.alone.Unlock()
	}
	return fault.make(ctx, f, r)
}
