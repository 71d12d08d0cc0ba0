package simulate

import (
	"slices"
	"testing"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// realistic gives a scenario 10 to 22 % of base CPU usage, noise, and a cost of leading.
func realistic(s *Scenario) *Scenario {
	s.Noise, s.LeadCost = 0.1, 0.1
	for i := range s.Nodes {
		s.Nodes[i].BaseCPU = 0.1 + 0.12*float64(i*5%len(s.Nodes))/float64(len(s.Nodes)-1)
	}
	return s
}

// constant returns three hours of equal nodes. Each region is written with the same constant load.
func constant(nodes int, load float64, regions ...[]int) *Scenario {
	s := &Scenario{
		Step: 60, History: hour, Duration: 3 * hour, CopyMBps: 50, Nodes: slices.Repeat([]Node{{Capacity: 1000}}, nodes),
		Series: map[string]Series{"one": {Step: 60, Values: []float64{1}}},
	}
	for _, replicas := range regions {
		s.Regions = append(s.Regions, Region{MB: 1000, Replicas: replicas, Write: []Part{{Series: "one", Scale: load}}})
	}
	return s
}

// roundRobin returns regions whose replicas are placed round-robin on the first nodes.
func roundRobin(regions, replicas, nodes int) [][]int {
	all := make([][]int, regions)
	for i := range all {
		for k := range replicas {
			all[i] = append(all[i], (i+k)%nodes)
		}
	}
	return all
}

// outcome plays a scenario, and counts the replicas and the leaders of each node at its end.
func outcome(t *testing.T, s *Scenario) (r *Result, replicas, leaders []int) {
	t.Helper()
	if err := s.validate(); err != nil {
		t.Fatal(err)
	}
	if r = balanced(s); r.SetBack != "" || r.Refused > 0 {
		t.Errorf("%d decisions were refused; set back: %q", r.Refused, r.SetBack)
	}
	replicas, leaders = make([]int, len(s.Nodes)), make([]int, len(s.Nodes))
	for i, region := range s.Regions {
		leader := region.Replicas[0]
		for _, n := range region.Replicas {
			replicas[n]++
		}
		for _, e := range r.Log {
			if e.Region == i && e.Op == balance.Move {
				replicas[e.From]--
				replicas[e.To]++
			}
			if e.Region == i && e.From == leader {
				leader = e.To
			}
		}
		leaders[leader]++
	}
	return r, replicas, leaders
}

func TestNewNodeIsFilledAndAllComeToRest(t *testing.T) {
	for _, unstated := range []bool{false, true} {
		s := realistic(constant(4, 30, roundRobin(48, 1, 3)...))
		for i := range s.Nodes {
			s.Nodes[i].Unstated = unstated
		}
		if r, replicas, _ := outcome(t, s); slices.Min(replicas) < 11 || r.Moves > 14 {
			t.Errorf("unstated %t: after %d moves, the nodes have %v replicas", unstated, r.Moves, replicas)
		}
	}
}

func TestNearlyIdleClusterStays(t *testing.T) {
	if r, _, _ := outcome(t, realistic(constant(4, 1, roundRobin(24, 1, 2)...))); r.Moves > 0 {
		t.Errorf("%d moves", r.Moves)
	}
}

func TestLoadSpikeIsRelievedWithinMinutes(t *testing.T) {
	// The second time, the history has samples of the same load.
	for name, earlier := range map[string]float64{"the first time": 0, "the second time": 1} {
		s := constant(4, 80, roundRobin(24, 1, 4)...)
		s.History, s.Duration = 2*testDay, hour
		values := make([]float64, (s.History+s.Duration)/60)
		const begin = 30 * 60
		for i := range values {
			at := int64(i)*60 - s.History
			values[i] = bit(at >= begin) + earlier*bit(at > -30*hour && at < -27*hour)
		}
		s.Series["spike"] = Series{Step: 60, Values: values}
		for i := 0; i < len(s.Regions); i += 4 {
			s.Regions[i].Write = append(s.Regions[i].Write, Part{Series: "spike", Shift: float64(s.History), Scale: 85})
		}
		if r, _, _ := outcome(t, s); r.Utilisation[begin/60+5][0] > hotUtilisation {
			t.Errorf("%s: after 5 minutes, the nodes are at %.2f", name, r.Utilisation[begin/60+5])
		}
	}
}

func TestTwoHeavyRegionsPart(t *testing.T) {
	if _, replicas, _ := outcome(t, constant(3, 850, []int{0}, []int{0})); slices.Max(replicas) != 1 {
		t.Errorf("the nodes have %v replicas", replicas)
	}
}

func TestLeadersAreEvenAfterARollingRestart(t *testing.T) {
	s := realistic(constant(3, 20, roundRobin(12, 3, 3)...))
	for n := range s.Nodes {
		s.Events = append(s.Events, Event{At: int64(n+1) * 180, Kind: EventRestart, Node: n, For: 60})
	}
	s.Duration = 3*180 + 2*60
	if _, _, leaders := outcome(t, s); !slices.Equal(leaders, []int{4, 4, 4}) {
		t.Errorf("the nodes lead %v regions", leaders)
	}
}

func TestColdDataReachesAnEmptyDisk(t *testing.T) {
	s := constant(3, 0, roundRobin(12, 1, 2)...)
	for i := range s.Nodes {
		s.Nodes[i].DiskMB = 20_000
	}
	if r, replicas, _ := outcome(t, s); !slices.Equal(replicas, []int{4, 4, 4}) || r.Moves != 4 {
		t.Errorf("after %d moves, the nodes have %v replicas", r.Moves, replicas)
	}
}

func TestSlowNodeGivesUpItsLeaders(t *testing.T) {
	s := constant(3, 30, roundRobin(12, 3, 3)...)
	s.Events = []Event{{At: 600, Kind: EventSlow, Node: 2, Factor: 0.45}}
	if _, _, leaders := outcome(t, s); leaders[2] > 0 {
		t.Errorf("the nodes lead %v regions", leaders)
	}
}

func TestRulesAndZonesAreFollowed(t *testing.T) {
	s := constant(4, 20, slices.Repeat([][]int{{0, 1}}, 6)...)
	for i, zone := range []string{"a", "a", "b", "c"} {
		s.Nodes[i].Labels = &map[string]string{"zone": zone}
	}
	s.Rules = []Rule{{Name: "not in c", Forbid: map[string]string{"zone": "c"}}}
	if r, replicas, _ := outcome(t, s); replicas[2] != 6 || replicas[3] != 0 || r.Violations[0] != 0 {
		t.Errorf("the nodes have %v replicas, and %v regions violate the rule", replicas, r.Violations)
	}
	s.Rules[0].Forbid["zone"] = "a"
	if r := Play(s, nil); r.Violations[0] != 6 {
		t.Errorf("without moves, %v regions violate the rule", r.Violations)
	}
}
