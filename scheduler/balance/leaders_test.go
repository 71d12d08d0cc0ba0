package balance

import (
	"math/rand/v2"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
)

// evenCluster returns an idle cluster in which each node leads the same number of regions, and has
// the same number of replicas. Two nodes share a random number of regions.
func evenCluster(t *rapid.T) *Cluster {
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
	replicas := rapid.IntRange(2, 3).Draw(t, "replicas")
	c := cluster(rapid.IntRange(4, 40).Draw(t, "nodes"))
	for range rapid.IntRange(1, 50).Draw(t, "leaders of a node") {
		ring := r.Perm(len(c.Nodes))
		ring = append(ring, ring...)
		for first := range c.Nodes {
			c.Regions = append(c.Regions, Region{Replicas: slices.Clone(ring[first : first+replicas]), History: history(0, 0)})
		}
	}
	return c
}

// markNotLive excludes a node from balancing, as for a node that is silent or being drained.
func markNotLive(n *Node) {
	n.Live = false
	n.Capacity = 0
}

// A new metasrv leader may plan before all nodes report. The silent nodes keep their leaders.
func TestSilentNodesMoveNoLeadersBetweenOthers(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := evenCluster(t)
		for i := range c.Nodes {
			if rapid.Bool().Draw(t, "silent") {
				markNotLive(&c.Nodes[i])
			}
		}
		if decisions, _ := Plan(now, c); len(decisions) > 0 {
			t.Errorf("%d changes, the first because %s", len(decisions), decisions[0].Why)
		}
	})
}

func TestLeadersBesideASilentNode(t *testing.T) {
	const silent = 2
	regions := func(count int, replicas ...int) [][]int { return slices.Repeat([][]int{replicas}, count) }
	for _, test := range []struct {
		name    string
		regions [][]int
		change  func(*Cluster)
		want    string
	}{
		{
			name:    "its follower gets no more leaders before the failover",
			regions: slices.Concat(regions(2, 0, 1), regions(2, 1, 0), regions(4, silent, 1), regions(4, 1, silent)),
		},
		{
			name:    "its follower keeps all leaders after the failover",
			regions: slices.Concat(regions(2, 0, 1), regions(2, 1, 0), regions(8, 1, silent)),
		},
		{
			name:    "its regions without a follower don't count",
			regions: slices.Concat(regions(2, 0, 1), regions(2, 1, 0), regions(8, 1, silent), regions(20, silent)),
		},
		{
			name:    "its follower keeps all leaders during a drain",
			regions: slices.Concat(regions(4, silent, 1), regions(4, 1, silent), regions(2, 0, 1), regions(2, 1, 0)),
			change: func(c *Cluster) {
				for region := range 4 {
					c.Pending = append(c.Pending, Decision{Op: Lead, Region: region, From: silent, To: 1})
				}
			},
		},
		{
			name:    "regions whose leader a rule chooses don't count",
			regions: slices.Concat(regions(8, 1, silent), regions(8, silent, 0), regions(4, 0, 1), regions(4, 1, 0)),
			change: func(c *Cluster) {
				label(c, "site=a", "site=a", "site=b")
				c.Rules = []Rule{
					{Name: "a", Leaders: true, Require: map[string]string{"site": "a"}},
					{Name: "b", Leaders: true, Require: map[string]string{"site": "b"}},
				}
				for region := range 16 {
					c.Regions[region].Rules = []int{region / 8}
				}
			},
		},
		{
			name:    "the others are still evened out",
			regions: slices.Concat(regions(4, 0, 1), regions(4, silent, 1), regions(4, 1, silent)),
			want:    "lead 0: 0 → 1, lead 1: 0 → 1",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			c := cluster(3, test.regions...)
			c.IgnoreLoad = true
			markNotLive(&c.Nodes[silent])
			if test.change != nil {
				test.change(c)
			}
			if decisions, _ := Plan(now, c); texts(decisions) != test.want {
				t.Errorf("got  %s\nwant %s", texts(decisions), test.want)
			}
		})
	}
}
