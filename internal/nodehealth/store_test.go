package nodehealth

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
)

// newStoreFleet returns nodes that have used one store for a minute. With timed, they report the
// times of their probes, which datanodes of release 0.4.0 don't.
func newStoreFleet(nodes metasrv.NodeID, timed bool) *fleet {
	f := newFleet(nodes)
	for _, n := range f.nodes {
		n.SharedStore = 7
		if timed {
			n.Report.SharedStoreProbeUs = new(uint64(60_000))
		}
	}
	f.run(60)
	return f
}

func losesStore(n *Node)   { n.Report.SharedStoreError = "access denied" }
func regainsStore(n *Node) { n.Report.SharedStoreError = "" }

// prober models the probes of a datanode. Its times count from the start of a fault.
type prober struct {
	// The current or next probe runs from start to end, including its failed attempts.
	start, end time.Duration
	recent     [4]time.Duration
}

// report sets the report of n at the time now. draw returns the length of a probe.
func (p *prober) report(n *Node, now time.Duration, draw func() time.Duration) {
	for p.end <= now {
		copy(p.recent[1:], p.recent[:])
		p.recent[0] = p.end - p.start
		p.start = p.end + 5*time.Second
		p.end = p.start + draw()
	}
	regainsStore(n)
	if now-p.start >= 3*time.Second {
		losesStore(n)
	}
	if n.Report.SharedStoreProbeUs != nil {
		n.Report.SharedStoreProbeUs = new(uint64(max(slices.Max(p.recent[:]), now-p.start, time.Millisecond).Microseconds()))
	}
}

func TestBrownoutHasNoSuspects(t *testing.T) {
	for name, probeTime := range map[string]func(*rand.Rand) time.Duration{
		"slow": func(r *rand.Rand) time.Duration { return time.Duration(r.IntN(4000)+r.IntN(4000)) * time.Millisecond },
		"throttled": func(r *rand.Rand) (took time.Duration) {
			for r.IntN(16) > 0 { // one request in four succeeds, and an attempt has two
				took += 500 * time.Millisecond
			}
			return took
		},
		"down": func(*rand.Rand) time.Duration { return time.Hour },
	} {
		for _, nodes := range []metasrv.NodeID{2, 3, 30} {
			for _, timed := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, %d nodes, timed %t", name, nodes, timed), func(t *testing.T) {
					for seed := range uint64(30 / nodes) {
						random := rand.New(rand.NewPCG(seed, 0))
						checkBrownout(t, newStoreFleet(nodes, timed), random, func() time.Duration { return probeTime(random) })
					}
				})
			}
		}
	}
}

func checkBrownout(t *testing.T, f *fleet, random *rand.Rand, draw func() time.Duration) {
	t.Helper()
	probers := make([]prober, len(f.nodes))
	for i := range probers {
		probers[i].start = time.Duration(random.IntN(5000)) * time.Millisecond
		probers[i].end = probers[i].start + draw()
	}
	unnamed := 0
	for now := time.Second; now <= 2*time.Minute; now += time.Second {
		for i := range probers {
			probers[i].report(f.nodes[metasrv.NodeID(i+1)], now, draw)
		}
		f.run(1)
		if got := f.suspects(); len(got) > 0 {
			t.Fatalf("after %s, the suspects are %v", now, got)
		}
		if now > 30*time.Second && len(f.Verdict().FailingStores) != 1 {
			unnamed++
		}
	}
	if unnamed > 15 {
		t.Errorf("the store was not named for %d of 90 s", unnamed)
	}
}

func TestNodesThatLoseTheStoreBecomeSuspects(t *testing.T) {
	for _, test := range []struct {
		nodes   metasrv.NodeID
		lost    []metasrv.NodeID
		timed   bool
		seconds int
	}{
		{2, []metasrv.NodeID{1}, true, 8},
		{30, []metasrv.NodeID{1, 2, 3}, true, 8},
		{3, []metasrv.NodeID{1}, false, 15},
		{2, []metasrv.NodeID{1}, false, 30},
		{3, []metasrv.NodeID{1, 2}, true, 30},
		{3, []metasrv.NodeID{1, 2}, false, 60},
	} {
		f := newStoreFleet(test.nodes, test.timed)
		on(losesStore, test.lost...)(f)
		f.run(test.seconds)
		if got := f.suspects(); len(got) > 0 {
			t.Errorf("%+v: the early suspects are %v", test, got)
		}
		f.run(1)
		if got := f.suspects(); len(got) != len(test.lost) || len(f.Verdict().FailingStores) > 0 {
			t.Errorf("%+v: the suspects are %v, and the failing stores %v", test, got, f.Verdict().FailingStores)
		}
	}
}

func TestNewProcessIsNoWitnessBeforeItsFirstProbe(t *testing.T) {
	f := newStoreFleet(2, false)
	on(losesStore, 1, 2)(f)
	f.run(120)
	f.nodes[2].Incarnation++
	regainsStore(f.nodes[2])
	f.run(8)
	if got := f.suspects(); len(got) > 0 {
		t.Errorf("the suspects are %v", got)
	}
}

func TestNodeOfAnotherStoreIsNoWitness(t *testing.T) {
	f := newStoreFleet(3, true)
	f.nodes[3].SharedStore = 8
	on(losesStore, 1, 2)(f)
	f.run(120)
	if got := f.suspects(); len(got) > 0 {
		t.Errorf("the suspects are %v", got)
	}
}

func TestStoreIsNamedUntilItsErrorsHaveEnded(t *testing.T) {
	f := newStoreFleet(3, false)
	on(losesStore, 1, 2, 3)(f)
	f.run(10)
	on(regainsStore, 1, 2, 3)(f)
	f.run(15)
	if got := f.Verdict().FailingStores; len(got) != 1 || len(got[0].Nodes) != 3 || got[0].Evidence != "access denied" {
		t.Errorf("the failing stores are %+v", got)
	}
	f.run(5)
	if got := f.Verdict().FailingStores; len(got) > 0 {
		t.Errorf("the failing stores are %+v", got)
	}
}

func TestUnsafeStoreHasNoSuspects(t *testing.T) {
	f := newStoreFleet(3, true)
	f.nodes[2].Report.SharedStoreUnsafe = new("a listing\nlacks an object")
	f.run(90)
	if got := f.Verdict().UnsafeStores; len(got) != 1 || got[0].Evidence != "a listing lacks an object" || len(f.Verdict().Findings) > 0 {
		t.Errorf("the unsafe stores are %+v, and the findings %v", got, f.Verdict().Findings)
	}
}

func TestOutageExplainsFailedUpkeep(t *testing.T) {
	f := newStoreFleet(1, true)
	f.nodes[1].Report.SharedStoreUpkeepError = new("too large")
	f.run(1)
	if got := f.Verdict().FailingUpkeep; len(got) != 1 {
		t.Fatalf("the failing upkeep is %+v", got)
	}
	losesStore(f.nodes[1])
	f.run(1)
	if got := f.Verdict().FailingUpkeep; len(got) > 0 {
		t.Errorf("during an outage, the failing upkeep is %+v", got)
	}
}
