package simulate

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/suite"
)

// twoTiers has 4 nodes and 12 spares in each of the tiers hot and cold. The cold tier is at 5 %.
// The hot tier is at 60 %, and from the second hour on at factor times that.
func twoTiers(factor float64) *Scenario {
	s := &Scenario{Step: 60, History: 3 * oneDay, Duration: 8 * hour, CopyMBps: 50, Autoscale: true, Series: map[string]Series{
		"hot":  {Step: hour, Values: slices.Concat(slices.Repeat([]float64{60}, 73), slices.Repeat([]float64{60 * factor}, 24))},
		"cold": {Step: hour, Values: []float64{5}},
	}}
	for table, tier := range []string{"cold", "hot"} {
		labels, first := map[string]string{"tier": tier}, len(s.Nodes)
		s.Rules = append(s.Rules, Rule{Name: tier, Require: labels, Tables: []int{table}})
		for i := range 16 {
			s.Nodes = append(s.Nodes, Node{Capacity: 100, Absent: i >= 4, Labels: &labels})
		}
		for i := range 40 {
			write := []Part{{Series: tier, Shift: float64(s.History), Scale: 0.05}}
			s.Regions = append(s.Regions, Region{Table: table, MB: 100, Replicas: []int{first + i%4, first + (i+1)%4}, Write: write})
		}
	}
	return s
}

// finalTiers returns the utilisations of the running nodes of twoTiers at the end.
func finalTiers(r *Result) (cold, hot []float32) {
	last := slices.Clone(r.Utilisation[len(r.Utilisation)-1])
	isOffline := func(u float32) bool { return math.IsNaN(float64(u)) }
	return slices.DeleteFunc(last[:16], isOffline), slices.DeleteFunc(last[16:], isOffline)
}

func TestPlatformScalesEachTier(t *testing.T) {
	suite.Simulation(t)
	skipUnderRace(t)
	for _, test := range []struct {
		factor               float64
		cold, minHot, maxHot int
	}{{1, 3, 4, 4}, {3, 4, 10, 12}} {
		r := PlayProduction(twoTiers(test.factor))
		cold, hot := finalTiers(r)
		if len(cold) != test.cold || len(hot) < test.minHot || len(hot) > test.maxHot || slices.Max(hot) > 1 {
			t.Errorf("%+v: the cold nodes are at %.2f, and the hot nodes at %.2f", test, cold, hot)
		}
		if r.SetBack != "" || r.Refused+r.LostRegions+slices.Max(r.Violations) > 0 {
			t.Errorf("%+v: set back: %q, violations: %v, %+v", test, r.SetBack, r.Violations, r.Figures)
		}
	}
}

// Other programs keep all processors busy, so no added node helps.
func TestUselessNodesSetCapacityBack(t *testing.T) {
	s := twoTiers(1)
	s.Rules, s.History, s.Duration = nil, hour, 2*hour
	for i := range s.Nodes {
		s.Nodes[i].Unstated, s.Nodes[i].BaseCPU = true, 1
	}
	r := PlayProduction(s)
	if cold, hot := finalTiers(r); !strings.Contains(r.SetBack, "policy capacity") || len(cold)+len(hot) > 16 {
		t.Errorf("%d nodes; set back: %q", len(cold)+len(hot), r.SetBack)
	}
}

func TestScalingSaysWhetherAdviceWasFollowed(t *testing.T) {
	for spares, want := range []string{"the platform had no spare node for this advice: ", "the platform followed this advice: "} {
		s := constant(1, 450, []int{0}, []int{0})
		s.Autoscale, s.History, s.Duration = true, hour, hour
		s.Nodes = append(s.Nodes, slices.Repeat([]Node{{Capacity: 1000, Absent: true}}, spares)...)
		if got := PlayProduction(s).Scaling; len(got) != 1 || !strings.Contains(got[0], want) || !strings.Contains(got[0], "90 %") {
			t.Errorf("with %d spare nodes, got %q, want %q and the reason", spares, got, want)
		}
	}
}
