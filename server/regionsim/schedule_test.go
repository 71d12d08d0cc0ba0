package regionsim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/metasrv/metasrv/server"
)

// schedule has everything that the seed determines. The order of goroutines is not a part of it. So
// a seed always gives the same faults, and usually the same outcome.
type schedule struct {
	seed uint64
	// nodes is the number of datanodes outside of the group. tables has the number of replicas for
	// each table.
	nodes  int
	tables []uint32
	// rates has the clock speeds of the datanodes, with the group's nodes last. latency is the
	// latency of disks and network.
	rates   []float64
	latency time.Duration
	events  []event
	// broken is the name of the guard that the datanodes lack, or "" for none.
	broken string
	// version is the first cluster version, or 0 for the latest. releasedNodes makes the datanodes
	// behave like an earlier release.
	version       uint32
	releasedNodes bool
	// loadWindow is set if the datanodes report their load, and the balancer acts on it this often.
	loadWindow time.Duration
	// secured turns TLS and roles on, except for --auth of the member lacksAuth.
	secured   bool
	lacksAuth string
	// sharedNodes is the first number of datanodes with a shared store.
	sharedNodes int
	// timeouts configure the members.
	timeouts
	constraints
}

// timeouts say how long a datanode may be silent until it is suspect, until it is down, and until
// its replicas are rebuilt. With a repairAfter of 0, they are never rebuilt.
type timeouts struct{ suspectAfter, downAfter, repairAfter time.Duration }

// defaults are the timeouts of production, except for earlier repairs.
var defaults = timeouts{server.Default().SuspectAfter, server.Default().DownAfter, repairAfter}

// event is a fault or a request of an operator.
type event struct {
	number int
	// pause is the time between the previous event and this one.
	pause time.Duration
	kind  faultKind
	// seed determines the details of the event. So the event stays the same if other events are
	// removed.
	seed uint64
}

// newSchedule generates a schedule from a seed. Each schedule has only a few kinds of faults,
// because they combine in more ways if they repeat often.
func newSchedule(seed uint64, chosen []faultKind) *schedule {
	kinds := slices.DeleteFunc(slices.Clone(chosen), func(k faultKind) bool { return k.extra })
	if len(kinds) == 0 {
		kinds = chosen
	}
	r := rand.New(rand.NewPCG(seed, 0))
	s := &schedule{seed: seed, nodes: 4 + r.IntN(4), timeouts: defaults, secured: seed%8 == 2}
	s.latency = []time.Duration{time.Millisecond, 30 * time.Millisecond}[r.IntN(2)]
	s.version = []uint32{0, 0, 0, 0, 2, 3, 4, 5}[r.IntN(8)]
	s.releasedNodes = r.IntN(4) == 0
	s.loadWindow = []time.Duration{0, 10 * time.Second}[r.IntN(2)]
	for range s.nodes + []int{0, 2, 3}[r.IntN(3)] {
		s.rates = append(s.rates, 0.96+0.06*r.Float64())
	}
	for range 2 {
		s.tables = append(s.tables, 1+uint32(r.IntN(3)))
	}
	s.tables = append(s.tables, 3)
	var drawn []faultKind
	for _, k := range r.Perm(len(kinds))[:min(len(kinds), 2+r.IntN(5))] {
		drawn = append(drawn, kinds[k])
	}
	if i := slices.IndexFunc(kinds, func(k faultKind) bool { return k.name == "restore" }); i >= 0 && r.IntN(3) == 0 {
		drawn = append(drawn, kinds[i]) // it interacts with every other feature
	}
	if i := slices.IndexFunc(kinds, func(k faultKind) bool { return k.name == "repartition" }); i >= 0 && seed%3 != 0 && s.version == 0 && !s.releasedNodes {
		drawn = append(drawn, kinds[i], kinds[i]) // so does this kind
	}
	calm := []time.Duration{2 * time.Second, 10 * time.Second, 40 * time.Second}[r.IntN(3)]
	for i := range 8 + r.IntN(25) {
		s.events = append(s.events, event{
			number: i, pause: time.Duration(r.Int64N(int64(calm))), kind: drawn[r.IntN(len(drawn))], seed: r.Uint64(),
		})
	}
	s.constrain(slices.DeleteFunc(slices.Clone(chosen), func(k faultKind) bool { return !k.extra || k.name == "alter" || isSharedKind(k) }))
	s.addAlters(chosen)
	s.addShared(chosen)
	return s
}

// only returns the schedule with the given events.
func (s *schedule) only(events []event) *schedule {
	part := *s
	part.events = events
	return &part
}

// numbers returns the numbers of the events, in the format of EVENTS.
func (s *schedule) numbers() string {
	var list []string
	for _, e := range s.events {
		list = append(list, fmt.Sprint(e.number))
	}
	return strings.Join(list, ",")
}

// fault is an event that is happening. Its function causes the fault, waits, reverses it and
// returns.
type fault struct {
	*cluster
	random *rand.Rand
	// duration is how long the fault lasts. stays is set if the fault is never reversed.
	duration time.Duration
	stays    bool
}

// awaitEnd waits until the fault must be reversed. It returns false if the fault stays.
func (f *fault) awaitEnd() bool { return !f.stays && f.pause(f.duration) }

// upTo returns a random duration below a limit.
func (f *fault) upTo(limit time.Duration) time.Duration {
	return time.Duration(f.random.Int64N(int64(limit)))
}

// injectFaults causes the faults of a schedule, and returns when the last one is over.
func (c *cluster) injectFaults(s *schedule) {
	var faults sync.WaitGroup
	defer faults.Wait()
	for _, e := range s.events {
		if !c.pause(e.pause) {
			return
		}
		if e.number < firstExtra { // extra events must not change which backup a restore draws
			c.backUp()
		}
		r := rand.New(rand.NewPCG(e.seed, 1))
		longest := []time.Duration{2 * time.Second, 15 * time.Second, 2 * repairAfter}[r.IntN(3)]
		f := &fault{cluster: c, random: r, duration: time.Duration(r.Int64N(int64(longest))), stays: r.IntN(5) == 0}
		if e.kind.exclusive {
			faults.Wait()
			e.kind.make(f)
			continue
		}
		faults.Go(func() { e.kind.make(f) })
	}
}

// randomNode returns a random datanode for which ok returns true, or nil if there is none. Often it
// chooses a datanode that leads regions.
func (f *fault) randomNode(ok func(*datanode) bool) *datanode {
	f.mu.Lock()
	defer f.mu.Unlock()
	var all, leaders []*datanode
	for _, n := range f.nodes {
		if n.removed || !ok(n) {
			continue
		}
		all = append(all, n)
		if n.process != nil && n.process.keeper.Stats().Led > 0 {
			leaders = append(leaders, n)
		}
	}
	if f.random.IntN(2) == 0 && len(leaders) > 0 {
		all = leaders
	}
	if len(all) == 0 {
		return nil
	}
	return all[f.random.IntN(len(all))]
}

// region returns a random region.
func (f *fault) region() *region {
	f.mu.Lock()
	defer f.mu.Unlock()
	current := slices.DeleteFunc(slices.Clone(f.regions), func(g *region) bool { return len(g.targets) > 0 })
	return current[f.random.IntN(len(current))]
}

// kindsNamed returns the kinds of faults with the given names, separated by commas. "" means all
// kinds.
func kindsNamed(names string) []faultKind {
	return slices.DeleteFunc(slices.Clone(kinds), func(k faultKind) bool {
		return names != "" && !slices.Contains(strings.Split(names, ","), k.name)
	})
}
