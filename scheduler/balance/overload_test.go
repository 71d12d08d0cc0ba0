package balance

import (
	"slices"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

func regionsToSplit(decisions []Decision) (regions []int) {
	for _, d := range decisions {
		if d.Op == Split {
			regions = append(regions, d.Region)
		}
	}
	return regions
}

func assignZones(c *Cluster, zones string) {
	for i, zone := range zones {
		c.Nodes[i].Labels = map[string]string{"zone": string(zone)}
	}
}

// A region with two replicas writes 1500. Only the nodes 3 and 4 can serve that.
func TestSplitWithinUsableNodes(t *testing.T) {
	for name, test := range map[string]struct {
		change func(*Cluster)
		split  bool
	}{
		"a large node for each replica": {func(*Cluster) {}, false},
		"one large node":                {func(c *Cluster) { c.Nodes[3].Capacity = 1000 }, true},
		"one is slow":                   {func(c *Cluster) { c.Nodes[3].Speed = 0.3 }, true},
		"one in each zone":              {func(c *Cluster) { assignZones(c, "abbab") }, false},
		"both in one zone":              {func(c *Cluster) { assignZones(c, "abbaa") }, true},
		"no node for a half":            {func(c *Cluster) { assignZones(c, "abaaa") }, false},
		"only the leader is busy":       {func(c *Cluster) { c.Nodes[3].Capacity, c.Regions[0].History = 1000, history(10, 1500) }, false},
		"a rule forbids them": {func(c *Cluster) {
			assignZones(c, "aaabb")
			c.Rules, c.Regions[0].Rules = []Rule{{Require: c.Nodes[0].Labels}}, []int{0}
		}, true},
		"they lack an ability": {func(c *Cluster) {
			c.Regions[0].Abilities = metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
			for i := range 3 {
				c.Nodes[i].Abilities = c.Regions[0].Abilities
			}
		}, true},
	} {
		c := cluster(5, []int{0, 1})
		c.Nodes[3].Capacity, c.Nodes[4].Capacity = 4000, 4000
		c.Splits, c.Regions[0].History = true, history(1500, 0)
		test.change(c)
		if decisions, _ := Plan(now, c); (regionsToSplit(decisions) != nil) != test.split {
			t.Errorf("%s: %s", name, texts(decisions))
		}
	}
}

// Node 0 has two regions at 60 %, and node 1 has one.
func TestOverloadDiagnosis(t *testing.T) {
	for name, test := range map[string]struct {
		otherLoad float32
		change    func(*Cluster)
		cause     OverloadCause
		split     []int
	}{
		"too coarse to pack": {600, func(*Cluster) {}, RegionTooBusy, []int{0}},
		"a burst":            {600, func(c *Cluster) { c.Nodes[0].Overload = RecentOverload }, RegionTooBusy, nil},
		"splits are off":     {600, func(c *Cluster) { c.Splits = false }, RegionTooBusy, nil},
		"advice is open":     {600, func(c *Cluster) { c.Pending = []Decision{{Op: Split}} }, RegionTooBusy, nil},
		"a hot key":          {600, func(c *Cluster) { c.Regions[0].SplitRefused = true }, RegionTooBusy, []int{1}},
		"all are full":       {790, func(c *Cluster) { c.Nodes[1].Utilisation = 0.88 }, NodesFull, nil},
		"cooldown":           {100, func(c *Cluster) { c.Regions[0].Moved, c.Regions[1].Moved = now, now }, ChangeInCooldown, nil},
		"excluded":           {100, func(c *Cluster) { c.Regions[0].Fixed, c.Regions[1].Fixed = true, true }, RegionFixed, nil},
		"other work":         {100, func(c *Cluster) { c.Regions = c.Regions[2:] }, LoadUnexplained, nil},
		"not in the forecast": {400, func(c *Cluster) {
			c.Regions[0].History, c.Regions[1].History = history(200, 0), history(200, 0)
		}, ChangeNotChosen, nil},
	} {
		c := overloadedPair(test.otherLoad)
		test.change(c)
		var p Planner
		decisions := p.Decide(now, c)
		if o := p.Overloads(); len(o) != 1 || o[0].Cause != test.cause || !slices.Equal(regionsToSplit(decisions), test.split) {
			t.Errorf("%s: %+v, and the plan is %q", name, o, texts(decisions))
		}
	}
}

func overloadedPair(otherLoad float32) *Cluster {
	c := cluster(2, []int{0}, []int{0}, []int{1})
	for i, l := range []float32{600, 600, otherLoad} {
		c.Regions[i].History = history(l, 0)
		c.Nodes[c.Regions[i].Replicas[0]].Utilisation += float64(l) / 1000
	}
	c.Splits, c.Nodes[0].Overload = true, LastingOverload
	return c
}

func TestOverloadNamesTheNeededLabels(t *testing.T) {
	c := overloadedPair(0)
	assignZones(c, "ab")
	c.Rules = []Rule{{Require: c.Nodes[0].Labels}}
	c.Regions[0].Rules, c.Regions[1].Rules = []int{0}, []int{0}
	var p Planner
	decisions := p.Decide(now, c)
	if o := p.Overloads()[0]; len(decisions) > 0 || o.Cause != NodesFull || o.Labels["zone"] != "a" || o.Obstacle != placement.LabelRules {
		t.Errorf("%+v, and the plan is %q", o, texts(decisions))
	}
}
