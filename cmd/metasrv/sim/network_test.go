package sim

import (
	"math/rand/v2"
	"time"
)

// partialFaultTime is added to the duration of a partial fault, so that members react to it.
const partialFaultTime = 3 * time.Second

// smallMTU lets heartbeats and pings pass, but few entries.
const smallMTU = 250

// partialFaults let some traffic pass.
var partialFaults = []faultKind{
	{name: "packet loss", make: func(f fault) {
		share := []float64{0.01, 0.2, 0.4}[f.random.IntN(3)]
		f.changeLinks(func(from, to string) { f.c.net.Lose(from, to, share) }, func(from, to string) { f.c.net.Lose(from, to, 0) })
	}},
	{name: "dropped large packets", leads: true, make: func(f fault) {
		f.changeLinks(func(from, to string) { f.c.net.DropLarge(from, to, smallMTU) }, func(from, to string) { f.c.net.DropLarge(from, to, 0) })
	}},
	{name: "limited bandwidth", make: func(f fault) {
		limit := func(bytesPerSecond int) func(from, to string) {
			return func(from, to string) { f.c.net.Limit(bytesPerSecond, []string{from}, []string{to}) }
		}
		f.changeLinks(limit([]int{20_000, 200_000}[f.random.IntN(2)]), limit(0))
	}},
	{name: "one broken link", leads: true, make: func(f fault) {
		f.c.net.Hold(f.m.ip, f.peer.ip)
		defer f.c.net.Release(f.m.ip, f.peer.ip)
		f.wait(f.lasts + 2*partialFaultTime)
	}},
}

// drawNetwork gives a fifth of the schedules a partial fault, and often far members.
func (s *schedule) drawNetwork() {
	r := rand.New(rand.NewPCG(s.seed, 3))
	if r.IntN(5) > 0 {
		return
	}
	partial := partialFaults[r.IntN(len(partialFaults))]
	s.kinds = []faultKind{partial, partial, s.kinds[r.IntN(len(s.kinds))]}
	s.delay = []time.Duration{s.delay, 15 * time.Millisecond, 40 * time.Millisecond}[r.IntN(3)]
	s.duration += 2 * partialFaultTime
}

// changeLinks applies change to the links between the fault's member and the other members, and
// undo when the fault ends.
func (f *fault) changeLinks(change, undo func(from, to string)) {
	each := func(apply func(from, to string)) {
		for _, other := range f.c.others(f.m) {
			apply(f.m.ip, other.ip)
			apply(other.ip, f.m.ip)
		}
	}
	each(change)
	f.wait(f.lasts + partialFaultTime)
	each(undo)
}
