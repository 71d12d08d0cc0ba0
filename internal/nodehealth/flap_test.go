package nodehealth

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// arrive lets some time pass, and then records one heartbeat of each node. edits change them.
func (f *fleet) arrive(after time.Duration, edits ...func(metasrv.NodeID, *Arrival)) {
	f.now = f.now.Add(after)
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		a := Arrival{Incarnation: f.nodes[id].Incarnation, At: f.now, Overloaded: f.nodes[id].Report.GetOverloaded()}
		for _, edit := range edits {
			edit(id, &a)
		}
		f.RecordArrival(id, a)
	}
	f.Update(f.now, false)
}

func late(delay time.Duration, nodes ...metasrv.NodeID) func(metasrv.NodeID, *Arrival) {
	return func(id metasrv.NodeID, a *Arrival) {
		if slices.Contains(nodes, id) {
			a.Delay = delay
		}
	}
}

// loses lets a node report pings without a response. With drops, it also gives up the followers.
func loses(node metasrv.NodeID, silence time.Duration, drops bool, peers ...metasrv.NodeID) func(metasrv.NodeID, *Arrival) {
	return func(id metasrv.NodeID, a *Arrival) {
		if id != node {
			return
		}
		a.Dropped = map[metasrv.NodeID]bool{}
		for _, peer := range peers {
			a.Unreachable = append(a.Unreachable, &metasrvpb.UnreachablePeer{NodeId: uint64(peer), DurationMs: uint64(silence.Milliseconds())})
			a.Dropped[peer] = drops
		}
	}
}

func TestWhatFlaps(t *testing.T) {
	type edits = []func(metasrv.NodeID, *Arrival)
	type ids = []metasrv.NodeID
	const s = time.Second
	tests := map[string]struct {
		before  change
		times   int
		period  time.Duration
		each    edits
		flaps   ids
		exclude []uint64 // the advice for node 1
	}{
		"two outages":                    {times: 2, period: 6 * s, each: edits{late(2*s, 3)}},
		"rare outages":                   {times: 9, period: 130 * s, each: edits{late(2*s, 3)}},
		"heartbeats after a lost packet": {times: 9, period: 6 * s, each: edits{late(900*time.Millisecond, 3)}},
		"an overloaded node is late":     {before: on(overloaded, 3), times: 9, period: 6 * s, each: edits{late(1900*time.Millisecond, 3)}},
		"most nodes lose heartbeats":     {times: 9, period: 6 * s, each: edits{late(2*s, 1, 2, 3)}},
		"pings behind large writes":      {times: 9, period: 6 * s, each: edits{loses(1, 2*s, false, 2, 3)}},
		"one outage, reported often":     {times: 9, period: s, each: edits{loses(1, 2*s, true, 3)}},
		"only heartbeats stop":           {times: 3, period: 6 * s, each: edits{late(2*s, 3)}, flaps: ids{3}},
		"a node is away": {
			times: 3, period: 6 * s, each: edits{late(2*s, 3), loses(2, s, true, 3)}, flaps: ids{3}, exclude: []uint64{3},
		},
		"a leader is away": {
			times: 3, period: 6 * s, each: edits{late(2*s, 1), loses(1, s, true, 2, 3)}, flaps: ids{1},
		},
		"a leader loses its peers": {times: 3, period: 6 * s, each: edits{loses(1, s, true, 2, 3)}, flaps: ids{1}},
		"a follower loses its peers": {
			times: 3, period: 6 * s, each: edits{loses(2, s, true, 3), loses(4, s, false, 3)}, flaps: ids{3}, exclude: []uint64{3},
		},
		"one link":     {times: 3, period: 6 * s, each: edits{loses(1, s, true, 3)}, exclude: []uint64{3}},
		"another link": {times: 3, period: 6 * s, each: edits{loses(2, s, true, 3)}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			f := newFleet(4)
			if tt.before != nil {
				tt.before(f)
			}
			f.arrive(s)
			for range tt.times {
				f.arrive(tt.period, tt.each...)
			}
			if got := slices.Sorted(maps.Keys(f.suspects())); !slices.Equal(got, tt.flaps) {
				t.Errorf("the suspects are %v, want %v", got, tt.flaps)
			}
			if got := f.Advice(1).GetExcludedNodeIds(); !slices.Equal(got, tt.exclude) {
				t.Errorf("node 1 excludes %v, want %v", got, tt.exclude)
			}
		})
	}
}

func TestProbationGrowsUpToItsBoundAndEnds(t *testing.T) {
	f := newFleet(3)
	var lengths []time.Duration
	for range 9 {
		f.arrive(time.Minute, late(2*time.Second, 3))
		lengths = append(lengths, max(0, f.Verdict().FlapsUntil(3).Sub(f.now))/time.Second)
	}
	if want := []time.Duration{0, 0, 150, 210, 270, 300, 300, 300, 300}; !slices.Equal(lengths, want) {
		t.Errorf("the probations last %d seconds, want %d", lengths, want)
	}
	lasted := f.Verdict().Findings[0].Lasted()
	f.arrive(MaxFlapProbation - time.Second)
	if got := f.Verdict().Findings[0].Lasted(); got != lasted {
		t.Errorf("the time until a repair has run from %s to %s without an outage", lasted, got)
	}
	f.arrive(time.Second)
	if v := f.Verdict(); len(v.Findings) > 0 || v.Avoids(3) || v.IsUnsteady(3) {
		t.Errorf("the probation has not ended: %v", v.Findings)
	}
	f.arrive(time.Second)
	if len(f.flaps) > 0 {
		t.Errorf("the registry keeps %v", f.flaps)
	}
}

func TestFirstOutageMakesANodeUnsteady(t *testing.T) {
	f := newFleet(3)
	f.arrive(3*time.Second, late(2*time.Second, 3))
	if v := f.Verdict(); !v.IsUnsteady(3) || v.IsUnsteady(2) {
		t.Error("node 3 should be the only unsteady node")
	}
	f.arrive(minFlapProbation)
	if f.Verdict().IsUnsteady(3) {
		t.Error("node 3 stays unsteady")
	}
}

func TestRestartEndsAProbation(t *testing.T) {
	f := newFleet(3)
	for range 4 {
		f.arrive(6*time.Second, late(2*time.Second, 3), loses(1, time.Second, true, 3))
	}
	if !f.Verdict().HoldsBack(2, 3) {
		t.Fatal("node 3 is not on probation")
	}
	f.nodes[3].Incarnation++
	f.arrive(clearTime)
	if v := f.Verdict(); len(v.Findings)+len(v.FlappingLinks) > 0 || v.HoldsBack(1, 3) {
		t.Errorf("after the restart: %v, %v", v.Findings, v.FlappingLinks)
	}
}

func TestCommonOutagesMakeNoSuspectsLater(t *testing.T) {
	f := newFleet(4)
	for range 20 {
		f.arrive(6*time.Second, late(2*time.Second, 1, 2, 3, 4))
	}
	f.arrive(time.Second, late(time.Second, 4)) // its last outage ends later
	for range MaxFlapProbation / time.Second {
		f.arrive(time.Second)
		if found := f.Verdict().Findings; len(found) > 0 {
			t.Fatalf("the findings are %v", found)
		}
	}
}

func TestNodeThatGoesOnFlappingAfterCommonOutagesIsFound(t *testing.T) {
	f := newFleet(4)
	for range 3 {
		f.arrive(6*time.Second, late(2*time.Second, 1, 2, 3, 4))
	}
	for range 22 {
		f.arrive(6*time.Second, late(2*time.Second, 4))
	}
	if got := f.suspects(); len(got) != 1 || got[4] != Flapping {
		t.Errorf("the suspects are %v", got)
	}
}

func TestCommonOutagesEndNoProbation(t *testing.T) {
	f := newFleet(4)
	for range 3 {
		f.arrive(6*time.Second, late(2*time.Second, 4))
	}
	for range 3 {
		f.arrive(6*time.Second, late(2*time.Second, 1, 2, 3))
	}
	if got := f.suspects(); len(got) != 1 || got[4] != Flapping {
		t.Errorf("the suspects are %v", got)
	}
}

func TestNodeOnProbationShowsThatItsStoreWorks(t *testing.T) {
	f := newFleet(2)
	on(func(n *Node) { n.SharedStore = 7 }, 1, 2)(f)
	for range 3 {
		f.arrive(6*time.Second, late(2*time.Second, 2))
	}
	f.nodes[1].Report.SharedStoreError = "access denied"
	f.run(31)
	if got := f.suspects(); got[1] != StoreUnreachable {
		t.Errorf("the suspects are %v", got)
	}
}

// BenchmarkFlappingZone judges three zones, in which each node leads regions with followers on 60
// nodes of the flapping zone.
func BenchmarkFlappingZone(b *testing.B) {
	const nodes = 3000
	f := newFleet(nodes)
	f.arrive(time.Second)
	for range flapFailures {
		f.arrive(6*time.Second, func(id metasrv.NodeID, a *Arrival) {
			if id%3 == 0 {
				return
			}
			var peers []metasrv.NodeID
			for i := range metasrv.NodeID(60) {
				peers = append(peers, (id/3+i)%(nodes/3)*3+3)
			}
			loses(id, time.Second, true, peers...)(id, a)
		})
	}
	for b.Loop() {
		f.Update(f.now, false)
	}
}
