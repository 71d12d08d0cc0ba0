package balance

import (
	"slices"
	"testing"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Node 0 has four replicas, and node 1 has none.
func TestWhenAMoveIsWorthMaking(t *testing.T) {
	each := func(change func(*Region)) func(*Cluster) {
		return func(c *Cluster) {
			for i := range c.Regions {
				change(&c.Regions[i])
			}
		}
	}
	left := each(func(r *Region) { r.Left = []int{1} })
	moved := each(func(r *Region) { r.Moved = now - 2*3600 })
	overloaded := func(c *Cluster) { c.Nodes[0].Overload = RecentOverload }
	surge := func(c *Cluster) {
		c.Regions = append(c.Regions, Region{Replicas: []int{1}, Fixed: true, History: history(0, 0), Latest: &load.Load{Write: 850}})
	}
	type changes = []func(*Cluster)
	for name, test := range map[string]struct {
		changes changes
		moves   bool
	}{
		"plain":                       {nil, true},
		"nearly idle":                 {changes{each(func(r *Region) { r.History = history(20, 0) })}, false},
		"back":                        {changes{left}, false},
		"back from an overload":       {changes{left, overloaded}, true},
		"in cooldown":                 {changes{moved}, false},
		"in cooldown and overloaded":  {changes{moved, overloaded}, true},
		"moved by a person":           {changes{moved, overloaded, each(func(r *Region) { r.Manual = r.Moved })}, false},
		"to an unsettled node":        {changes{func(c *Cluster) { c.Nodes[1].Unsettled = true }}, false},
		"to a node whose load surges": {changes{surge}, false},
	} {
		c := cluster(2, slices.Repeat([][]int{{0}}, 4)...)
		for _, change := range test.changes {
			change(c)
		}
		if decisions, _ := Plan(now, c); (len(decisions) > 0) != test.moves {
			t.Errorf("%s: the plan is %q", name, texts(decisions))
		}
	}
}

// Nodes 0 to 19 are busy, and node 20 has room. The 20 other nodes are idle, but of no use.
func TestUnusableNodesDoNotHideATarget(t *testing.T) {
	ability := metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_REPARTITION)
	for name, spoil := range map[string]func(*Node){
		"rule":      func(n *Node) { n.Labels = map[string]string{"tier": "hdd"} },
		"ability":   func(n *Node) { n.Abilities = 0 },
		"disk":      func(n *Node) { n.DiskMB, n.DiskUsedMB = 10_000, 8400 },
		"probation": func(n *Node) { n.OnProbation = true },
	} {
		c := cluster(41)
		c.Rules = []Rule{{Forbid: map[string]string{"tier": "hdd"}}}
		for i := range c.Nodes {
			if c.Nodes[i].Abilities = ability; i > 20 {
				spoil(&c.Nodes[i])
			}
		}
		for i := range 20*6 + 1 {
			c.Regions = append(c.Regions, Region{Replicas: []int{i / 6}, MB: 1000, History: history(100, 0), Rules: []int{0}, Abilities: ability})
		}
		if decisions, _ := Plan(now, c); len(decisions) == 0 || decisions[0].To != 20 {
			t.Errorf("%s: the plan is %q, want moves to node 20", name, texts(decisions))
		}
	}
}

func TestReasonClaimsNoGainThatTheFiguresLack(t *testing.T) {
	c := cluster(2, []int{0}, []int{0})
	c.Nodes[0].Utilisation, c.Nodes[1].Utilisation = 0.2, 0.3
	decisions, _ := Plan(now, c)
	want := "when this region is busy, node 1 is expected to have more room for its load than node 0"
	if len(decisions) != 1 || decisions[0].Why != want {
		t.Errorf("got %v, want the reason %q", decisions, want)
	}
}

// Node 0 is at 60 %, node 1 is empty, and node 2 is at 10 %.
func TestBestChangePrefersWhatAPlanWouldDo(t *testing.T) {
	c := cluster(3, append(slices.Repeat([][]int{{0}}, 6), []int{2})...)
	assessment := newPlan(now, c).assessment()
	for _, test := range []struct {
		left []int
		to   int
		want objection
	}{{nil, 1, ""}, {[]int{1}, 2, ""}, {[]int{1, 2}, 1, recentlyLeft}} {
		r := c.Regions[0]
		r.Left = test.left
		if got, _ := assessment.BestChange(now, r); got.To != test.to || got.Objection != string(test.want) {
			t.Errorf("%+v: got %+v", test, got)
		}
	}
}
