package capacity

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

var noon = time.Date(2026, 3, 2, 12, 0, 0, 0, time.UTC)

// defaultTimes has the default times.
var defaultTimes = TimingOf(decision.WithDefaults(&storagepb.SchedulerRecord{Settings: &metasrvpb.SchedulerSettings{}}))

// nodes returns datanodes that can each serve 1000 units/s. They share the loads evenly.
func nodes(count int, earlier, current float64, ahead ...float64) []Node {
	all := make([]Node, count)
	for i := range all {
		n := Node{ID: metasrv.NodeID(i + 1), Capacity: 1000, Load: current / float64(count), Speed: 1, Past: map[int64]float64{}}
		for len(n.Ahead) < 24 {
			n.Ahead = append(n.Ahead, ahead[min(len(n.Ahead), len(ahead)-1)]/float64(count))
		}
		for hour := range int64(72) {
			n.Past[hour] = earlier / float64(count)
		}
		all[i] = n
	}
	return all
}

func changed(all []Node, change func([]Node)) []Node {
	change(all)
	return all
}

func TestDecide(t *testing.T) {
	for _, test := range []struct {
		name string
		Cluster
		want   metasrvpb.DecisionKind
		node   metasrv.NodeID
		needed time.Duration
		after  float64
	}{
		{name: "60 % all day", Nodes: nodes(4, 2400, 2400, 2400)},
		// The load rises from 60 % to 80 % within the third hour, so it is 75 % after 2:45.
		{name: "evening peak", Nodes: nodes(4, 2400, 2400, 2400, 2400, 3200, 3400, 2400), want: kindAdd, needed: 165 * time.Minute, after: 0.68},
		{name: "peak only tomorrow", Nodes: nodes(4, 2400, 2400, 2400, 2400, 2400, 2400, 2400, 2400, 3400)},
		{name: "a peak after an idle night, without known capacities", Nodes: nodes(4, 400, 400, 3400), Rough: true},
		{name: "full now", Nodes: nodes(3, 2400, 2700, 2100), want: kindAdd, after: 0.675},
		{name: "a full node that leaves", Nodes: changed(nodes(4, 2400, 2400, 2400), func(n []Node) { n[0].Leaving = true }),
			want: kindAdd, after: 0.6},
		{name: "idle", Nodes: changed(nodes(5, 1900, 1000, 1000), func(n []Node) { n[3].Load = 50 }), want: kindRemove, node: 4, after: 0.475},
		{name: "idle today, busy yesterday", Nodes: changed(nodes(5, 1000, 1000, 1000), func(n []Node) { n[0].Past[40] = 1300 })},
		{name: "idle, but busy tomorrow", Nodes: nodes(5, 1000, 1000, 1000, 1000, 1000, 1000, 1000, 1000, 2100)},
		{name: "idle, with a short history", Nodes: changed(nodes(5, 1000, 1000, 1000), func(all []Node) {
			for _, n := range all {
				for hour := range int64(25) {
					delete(n.Past, hour)
				}
			}
		})},
		{name: "idle, but a node is silent", Nodes: nodes(5, 1000, 1000, 1000), Unheard: true},
		{name: "three idle nodes", Nodes: nodes(3, 100, 100, 100)},
		{name: "idle, but full disks", Nodes: changed(nodes(4, 1000, 1000, 1000), func(all []Node) {
			for i := range all {
				all[i].DiskBytes, all[i].DiskUsed = 1e12, 6e11
			}
		})},
		// Node 1 is alone in its zone.
		{name: "idle in zones", Nodes: changed(nodes(5, 1000, 1000, 1000), func(all []Node) {
			for i, zone := range []string{"a", "b", "b", "c", "c"} {
				all[i].Zone = zone
			}
			all[0].Load, all[4].Load = 10, 150
		}), want: kindRemove, node: 5, after: 0.25},
		{name: "slow for a day", Nodes: changed(nodes(3, 1500, 1500, 1500), func(n []Node) { n[1].Speed, n[1].SlowFor = 0.4, 24*time.Hour }),
			want: kindReplace, node: 2, after: 0.5},
		{name: "slow for an hour", Nodes: changed(nodes(3, 1500, 1500, 1500), func(n []Node) { n[1].Speed, n[1].SlowFor = 0.4, time.Hour })},
		{name: "broken disk", Nodes: changed(nodes(3, 1500, 1500, 1500), func(n []Node) {
			n[0].SlowFor = 24 * time.Hour
			n[2].Failing, n[2].FailingFor = "input/output error", 2*time.Hour
		}), want: kindReplace, node: 3, after: 0.5},
		{name: "slow, but it leaves", Nodes: changed(nodes(3, 1000, 1000, 1000), func(n []Node) {
			n[1].Speed, n[1].SlowFor, n[1].Leaving = 0.4, 24*time.Hour, true
		})},
		{name: "nothing known", Cluster: Cluster{}},
	} {
		got := Decide(noon, test.Cluster, defaultTimes)
		if test.want == 0 {
			if len(got) > 0 {
				t.Errorf("%s: %+v, want no advice", test.name, got)
			}
			continue
		}
		if len(got) == 0 || got[0].Kind != test.want || got[0].Node != test.node || math.Abs(got[0].After-test.after) > 0.001 {
			t.Errorf("%s: %+v, want %s of node %d, and then %.3f", test.name, got, test.want, test.node, test.after)
			continue
		}
		if needed := got[0].Needed; test.want == kindAdd && needed.Sub(noon).Round(time.Second) != test.needed {
			t.Errorf("%s: needed at %s, want %s after %s", test.name, needed, test.needed, noon)
		}
	}
}

// No advice is followed by the opposite one, at any steady load.
func TestAdviceDoesNotUndoItself(t *testing.T) {
	for load := 100.0; load < 20_000; load *= 1.07 {
		count, last := 12, metasrvpb.DecisionKind(0)
		for range 40 {
			advice := Decide(noon, Cluster{Nodes: nodes(count, load, load, load)}, defaultTimes)
			if len(advice) == 0 {
				break
			}
			kind := advice[0].Kind
			if last != 0 && kind != last {
				t.Fatalf("load %.0f: %s follows %s with %d datanodes", load, kind, last, count)
			}
			last = kind
			if kind == kindAdd {
				count++
			} else {
				count--
			}
		}
	}
}

// Advice that waits is kept while the load changes a little, and withdrawn after that.
func TestReevaluate(t *testing.T) {
	for _, test := range []struct {
		load        float64
		add, remove bool
	}{{3100, true, false}, {2900, true, false}, {2700, false, false}, {1700, false, false}, {1600, false, true}, {1400, false, true}} {
		c := Cluster{Nodes: nodes(4, test.load, test.load, test.load)}
		if _, got := reevaluateAdvice(noon, c, defaultTimes, kindAdd, 0); got != test.add {
			t.Errorf("load %.0f: to add a datanode holds: %v", test.load, got)
		}
		if _, got := reevaluateAdvice(noon, c, defaultTimes, kindRemove, 4); got != test.remove {
			t.Errorf("load %.0f: to remove a datanode holds: %v", test.load, got)
		}
	}
}

// Pending advice is reevaluated for the datanode that it names.
func TestReevaluateForItsDatanode(t *testing.T) {
	c := Cluster{Nodes: changed(nodes(6, 2300, 2300, 2300), func(n []Node) {
		n[0].Speed, n[0].SlowFor = 0.3, 24*time.Hour
		n[1].Speed, n[1].SlowFor = 0.4, 24*time.Hour
		n[3].Leaving = true
		n[4].Capacity = 2400 // the others would be used to 58 %
	})}
	for _, test := range []struct {
		kind metasrvpb.DecisionKind
		node metasrv.NodeID
		want bool
	}{
		{kindReplace, 1, true}, {kindReplace, 2, true}, {kindReplace, 3, false}, {kindReplace, 9, false},
		{kindRemove, 1, true}, {kindRemove, 3, true}, {kindRemove, 4, false}, {kindRemove, 5, false}, {kindRemove, 9, false},
	} {
		if _, got := reevaluateAdvice(noon, c, defaultTimes, test.kind, test.node); got != test.want {
			t.Errorf("%s of node %d holds: %v", test.kind, test.node, got)
		}
	}
}

// Unreviewed advice to remove a datanode doesn't block the replacement of a broken datanode.
func TestCompatibleWithOpen(t *testing.T) {
	for _, test := range []struct {
		kind, open metasrvpb.DecisionKind
		state      metasrvpb.DecisionState
		want       bool
	}{
		{kindReplace, kindRemove, stateProposed, true}, {kindReplace, kindRemove, stateAdmitted, false}, {kindReplace, kindRemove, stateRunning, false}, {kindReplace, kindRemove, stateDone, true},
		{kindReplace, kindReplace, stateProposed, false}, {kindReplace, kindAdd, stateRunning, true},
		{kindRemove, kindReplace, stateProposed, false}, {kindRemove, kindAdd, stateRunning, false}, {kindAdd, kindRemove, stateRunning, true}, {kindAdd, kindAdd, stateProposed, false},
	} {
		if got := canCoexistWithOpenDecisions(test.kind, []*metasrvpb.Decision{{Kind: test.open, State: test.state}}); got != test.want {
			t.Errorf("%s beside %s, which is %s: %v", test.kind, test.open, test.state, got)
		}
	}
}

func TestCooldownOver(t *testing.T) {
	const (
		done     = metasrvpb.DecisionState_DECISION_STATE_DONE
		rejected = metasrvpb.DecisionState_DECISION_STATE_REJECTED
		expired  = metasrvpb.DecisionState_DECISION_STATE_EXPIRED
	)
	for _, test := range []struct {
		kind, earlier metasrvpb.DecisionKind
		state         metasrvpb.DecisionState
		want          time.Duration
	}{
		{kindAdd, kindAdd, done, 30 * time.Minute}, {kindAdd, kindRemove, done, 30 * time.Minute}, {kindRemove, kindAdd, done, 24 * time.Hour}, {kindReplace, kindReplace, done, 24 * time.Hour},
		{kindRemove, kindRemove, done, 7 * 24 * time.Hour}, {kindRemove, kindReplace, done, 7 * 24 * time.Hour}, {kindReplace, kindRemove, done, 24 * time.Hour},
		{kindAdd, kindAdd, rejected, 6 * time.Hour}, {kindRemove, kindRemove, rejected, 24 * time.Hour}, {kindAdd, kindRemove, rejected, 0}, {kindRemove, kindRemove, expired, 0},
	} {
		d := &metasrvpb.Decision{Kind: test.earlier, State: test.state, EndedAtMs: noon.UnixMilli()}
		waits := []time.Duration{0, 29 * time.Minute, 30 * time.Minute, 5 * time.Hour, 6 * time.Hour, 23 * time.Hour, 24 * time.Hour, 167 * time.Hour, 168 * time.Hour}
		i := slices.IndexFunc(waits, func(wait time.Duration) bool { return defaultTimes.isCooldownOver(noon.Add(wait), test.kind, d) })
		if waits[i] != test.want {
			t.Errorf("%s after %s, which is %s: after %s, want %s", test.kind, test.earlier, test.state, waits[i], test.want)
		}
	}
}
