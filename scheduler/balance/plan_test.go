package balance

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/metasrv/metasrv/internal/devtools/seed/property"
	"github.com/metasrv/metasrv/scheduler/load"
)

const now = 10 * 24 * 3600

// history returns the history of a constant load.
func history(write, read float32) *load.History {
	h := new(load.History)
	h.Observe(now, load.Load{Write: write, Read: read})
	return h
}

// cluster returns nodes with a capacity of 1000. Each region writes 100 on its nodes.
func cluster(nodes int, replicas ...[]int) *Cluster {
	c := &Cluster{}
	for i := range nodes {
		c.Nodes = append(c.Nodes, Node{ID: uint64(i), Live: true, Capacity: 1000, Speed: 1})
	}
	for _, r := range replicas {
		c.Regions = append(c.Regions, Region{Replicas: r, MB: 1000, History: history(100, 0)})
	}
	return c
}

func texts(decisions []Decision) string {
	var lines []string
	for _, d := range decisions {
		lines = append(lines, fmt.Sprintf("%s %d: %d → %d", d.Op, d.Region, d.From, d.To))
	}
	return strings.Join(lines, ", ")
}

func TestPlan(t *testing.T) {
	reads := func(c *Cluster, followers bool) *Cluster {
		for i := range c.Regions {
			c.Regions[i].History, c.Regions[i].FollowerReads = history(0, 100), followers
		}
		return c
	}
	with := func(c *Cluster, change func(*Cluster)) *Cluster { change(c); return c }
	four := [][]int{{0}, {0}, {0}, {0}}
	idleShared := func(c *Cluster) *Cluster {
		for i := range c.Nodes {
			c.Nodes[i].SharedStore = 7
		}
		for i := range c.Regions {
			c.Regions[i].SharedStore, c.Regions[i].History, c.Regions[i].MB = 7, history(0, 0), 1
		}
		return c
	}
	for _, test := range []struct {
		name     string
		cluster  *Cluster
		want     string
		deferred bool
	}{
		{"even load", cluster(2, []int{0}, []int{1}), "", false},
		{"no load", with(cluster(2, []int{0}, []int{0}), func(c *Cluster) {
			c.Regions[0].History, c.Regions[1].History = history(0, 0), new(load.History)
		}), "", false},
		{"a new region beside others", with(cluster(2, []int{0}, []int{0}, []int{1}), func(c *Cluster) {
			c.Regions[2].History = new(load.History)
		}), "move 0: 0 → 1", false},
		{"no nodes", cluster(0), "", false},
		{"one node", cluster(1, four...), "", false},
		{"all on one node", cluster(2, four...), "move 0: 0 → 1, move 1: 0 → 1", false},
		{"three would move", cluster(2, append(four, []int{0}, []int{0})...), "move 0: 0 → 1, move 1: 0 → 1", true},
		{"idle shared regions", idleShared(cluster(3, four...)), "move 0: 0 → 1, move 1: 0 → 2", false},
		{"shared regions on nodes of unknown capacity", with(idleShared(cluster(2, four...)), func(c *Cluster) {
			c.Nodes[0].Capacity, c.Nodes[1].Capacity, c.IgnoreLoad = 0, 0, true
		}), "move 0: 0 → 1, move 1: 0 → 1", false},
		{"one shared region more", idleShared(cluster(2, []int{0}, []int{0}, []int{1})), "", false},
		{"a larger node owns more", with(idleShared(cluster(2, four...)), func(c *Cluster) { c.Nodes[0].Capacity = 3000 }), "move 0: 0 → 1", false},
		{"a node of another store", with(idleShared(cluster(2, four...)), func(c *Cluster) { c.Nodes[1].SharedStore = 8 }), "", false},
		{"large shared regions stay", with(idleShared(cluster(2, four...)), func(c *Cluster) {
			c.Regions[0].MB, c.Regions[1].MB, c.Regions[2].MB = 1000, 1000, 1000
		}), "move 3: 0 → 1", false},
		{"even load goes before even counts", with(idleShared(cluster(2, append(four, []int{1})...)), func(c *Cluster) {
			for i, write := range []float32{100, 100, 100, 100, 400} {
				c.Regions[i].History = history(write, 0)
			}
		}), "", false},
		{"a copy is under way", with(cluster(2, four...), func(c *Cluster) {
			c.Pending = []Decision{{Op: Move, Region: 3, From: 0, To: 1}}
		}), "move 0: 0 → 1", false},
		{"the other node is lost", with(cluster(2, four...), func(c *Cluster) { c.Nodes[1].Live = false }), "", false},
		{"the region rests", with(cluster(2, []int{0}, []int{0}), func(c *Cluster) {
			c.Regions[0].Moved = now - defaultMoveCooldown
		}), "move 1: 0 → 1", false},
		{"it rests shorter by the limits", with(cluster(2, []int{0}, []int{0}), func(c *Cluster) {
			c.Regions[0].Moved, c.Limits.MoveRest = now-defaultMoveCooldown, 60
		}), "move 0: 0 → 1", false},
		{"more copies by the limits", with(cluster(2, append(four, []int{0}, []int{0})...), func(c *Cluster) { c.Limits.Copies = 3 }),
			"move 0: 0 → 1, move 1: 0 → 1, move 2: 0 → 1", false},
		{"a fixed region", with(cluster(2, []int{0}, []int{0}), func(c *Cluster) { c.Regions[0].Fixed = true }), "move 1: 0 → 1", false},
		{"the disk of the other node is full", with(cluster(2, four...), func(c *Cluster) { c.Nodes[1].DiskMB, c.Nodes[1].DiskUsedMB = 1e6, 1e6 }), "", false},
		{"expensive writes", with(cluster(2, []int{0}, []int{0}, []int{1}), func(c *Cluster) {
			c.WriteWeight, c.Regions[2].History = 10, history(0, 200)
		}), "move 0: 0 → 1", false},
		{"a slow node", with(cluster(2, []int{0}, []int{0}, []int{0}, []int{1}, []int{1}, []int{1}), func(c *Cluster) {
			c.Nodes[0].Speed, c.Nodes[0].Utilisation = 0.5, 0.6
		}), "move 0: 0 → 1", false},
		{"a node without a capacity", with(cluster(2, []int{0}, []int{0}), func(c *Cluster) { c.Nodes[1].Capacity = 0 }), "", false},
		{"a larger node", with(cluster(2, []int{0}, []int{0}, []int{0}, []int{1}, []int{1}, []int{1}), func(c *Cluster) {
			c.Nodes[1].Capacity = 2000
		}), "move 0: 0 → 1", false},
		{"leaders serve reads", reads(cluster(2, []int{0, 1}, []int{0, 1}), false), "lead 0: 0 → 1", false},
		{"followers serve reads", reads(cluster(2, []int{0, 1}, []int{0, 1}), true), "lead 0: 0 → 1", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			decisions, deferred := Plan(now, test.cluster)
			if got := texts(decisions); got != test.want || deferred != test.deferred {
				t.Errorf("got  %s, held %t\nwant %s, held %t", got, deferred, test.want, test.deferred)
			}
		})
	}
}

func TestReason(t *testing.T) {
	c := cluster(2, []int{0}, []int{0}, []int{0}, []int{1}, []int{1}, []int{1})
	c.Nodes[0].Speed, c.Nodes[0].Utilisation = 0.5, 0.6
	c.Nodes[1].Utilisation = 0.3
	decisions, _ := Plan(now, c)
	want := "the slow node 0 is at 60 % and node 1 at 30 %, and this brings them to 40 % and 40 %"
	if len(decisions) != 1 || decisions[0].Why != want {
		t.Errorf("got %v\nwant %s", decisions, want)
	}
}

// randomCluster returns a cluster in a random state.
func randomCluster(t *rapid.T) *Cluster {
	r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 1))
	c := cluster(2 + r.IntN(40))
	for i := range c.Nodes {
		c.Nodes[i] = Node{Live: r.IntN(5) > 0, Capacity: 500 + 1500*r.Float64(), Speed: 0.5 + r.Float64(), Utilisation: r.Float64()}
	}
	for i := range 100 {
		region := Region{
			Replicas: r.Perm(len(c.Nodes))[:1+r.IntN(min(3, len(c.Nodes)))], FollowerReads: r.IntN(2) > 0,
			MB: 10000 * r.Float64(), Moved: now - r.Int64N(6*3600), Led: now - r.Int64N(2*3600),
			History: history(100*r.Float32(), 100*r.Float32()),
		}
		c.Regions = append(c.Regions, region)
		if to := r.IntN(len(c.Nodes)); r.IntN(20) == 0 && !slices.Contains(region.Replicas, to) {
			c.Pending = append(c.Pending, Decision{Op: Move, Region: i, From: region.Replicas[0], To: to})
		}
	}
	return c
}

func TestDecisionsAreAdmitted(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := randomCluster(t)
		decisions, _ := Plan(now, c)
		busy, copies := map[int]bool{}, make([]int, len(c.Nodes))
		for _, d := range c.Pending {
			busy[d.Region] = true
			copies[d.From]++
			copies[d.To]++
		}
		for _, d := range decisions {
			r := &c.Regions[d.Region]
			leads := r.Replicas[0] == d.From
			switch {
			case busy[d.Region]:
				t.Errorf("%v: the region is being changed", d)
			case !c.Nodes[d.To].Live || !c.Nodes[d.From].Live:
				t.Errorf("%v: a node is lost", d)
			case !slices.Contains(r.Replicas, d.From) || slices.Contains(r.Replicas, d.To) != (d.Op == Lead):
				t.Errorf("%v is impossible for %v", d, r.Replicas)
			case d.Op == Move && now-r.Moved <= defaultMoveCooldown, leads && now-r.Led <= defaultLeaderCooldown:
				t.Errorf("%v: the region rests", d)
			}
			busy[d.Region] = true
			if d.Op == Move {
				copies[d.From]++
				copies[d.To]++
				if copies[d.From] > defaultMaxCopies || copies[d.To] > defaultMaxCopies {
					t.Errorf("%v: too many copies", d)
				}
			}
		}
	})
}

func TestSameInputSameDecisions(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		c := randomCluster(t)
		first, _ := Plan(now, c)
		if second, _ := Plan(now, c); !reflect.DeepEqual(first, second) {
			t.Errorf("first %v\nthen  %v", first, second)
		}
	})
}

func TestPlanner(t *testing.T) {
	c := cluster(2, []int{0}, []int{1})
	var p Planner
	check := func(what string, from, until int64, want ...int64) {
		t.Helper()
		var times []int64
		for at := from; at < until; at += 20 {
			if p.Due(at, c.Nodes) {
				p.Decide(at, c)
				times = append(times, at)
			}
		}
		if !slices.Equal(times, want) {
			t.Errorf("%s: plans at %v, want %v", what, times, want)
		}
	}
	check("usually, right after each observation", 300, 1500, 300, 620, 1220)
	p.ShortenInterval()
	p.ShortenInterval()
	check("with changes that wait", 1240, 2000, 1280, 1820)
	check("after the clock was set back", 100, 800, 100, 620)
	p = Planner{Period: 200}
	check("more often", 100, 500, 100, 220, 420)
	p.ShortenInterval()
	check("more often, with changes that wait", 440, 700, 440, 620)
	p = Planner{}
	c.Nodes[0].Utilisation = 0.9
	check("with a hot node", 0, 500, 0, 180, 360)
}

func TestExpectedUtilisation(t *testing.T) {
	c := cluster(2, []int{0}, []int{0}, []int{0}, []int{0})
	decisions, _ := Plan(now, c)
	if len(decisions) != 2 {
		t.Fatalf("%d decisions", len(decisions))
	}
	near := func(a, b ExpectedUtilisation) bool {
		off := func(x, y float64) bool { return math.Abs(x-y) > 0.001 }
		return !off(a.From, b.From) && !off(a.To, b.To) && !off(a.Mean, b.Mean) && !off(a.Spread, b.Spread)
	}
	d := decisions[0]
	if want := (ExpectedUtilisation{From: 0.4, To: 0, Mean: 0.2, Spread: 1}); !near(d.Before, want) {
		t.Errorf("before the first move: %+v, want %+v", d.Before, want)
	}
	if want := (ExpectedUtilisation{From: 0.3, To: 0.1, Mean: 0.2, Spread: 0.5}); !near(d.After, want) || !near(decisions[1].Before, want) {
		t.Errorf("between the moves: %+v and %+v, want %+v", d.After, decisions[1].Before, want)
	}
	if len(d.Others) != maxAlternatives || d.Others[0].Region == d.Region || d.Others[0].Worth != 1 {
		t.Errorf("alternatives: %+v", d.Others)
	}
}

func TestRate(t *testing.T) {
	c := cluster(3, []int{0}, []int{0}, []int{0}, []int{0}, []int{1}, []int{1}, []int{2})
	c.Nodes[2].Live = false
	var p Planner
	if p.Assessment() != nil {
		t.Error("there is an assessment without a plan")
	}
	c.Limits.Copies = 1
	if d := p.Decide(now, c); len(d) != 1 {
		t.Fatalf("decisions: %v", d)
	}
	a := p.Assessment()
	for _, test := range []struct {
		name     string
		replicas []int
		writes   float32
		possible bool
		worth    func(float64) bool
	}{
		{"even nodes", []int{0}, 100, true, func(gain float64) bool { return gain < 0 }},
		{"on a lost node", []int{2}, 100, false, nil},
		{"everywhere", []int{0, 1}, 100, true, func(gain float64) bool { return gain == 0 }},
	} {
		got, ok := a.BestChange(now, Region{Replicas: test.replicas, MB: 1000, History: history(test.writes, 0)})
		if ok != test.possible || ok && !test.worth(got.Gain) {
			t.Errorf("%s: %+v, %t", test.name, got, ok)
		}
	}
	c = cluster(2, []int{0}, []int{0}, []int{0}, []int{0})
	c.Pending, c.Limits.Copies = []Decision{{Op: Move, Region: 0, From: 0, To: 1}}, 1
	p = Planner{}
	p.Decide(now, c) // nothing can move, because both nodes are copying
	if got, ok := p.Assessment().BestChange(now, c.Regions[1]); !ok || got.Gain <= 1 || got.Op != Move || got.To != 1 {
		t.Errorf("a move that has to wait is rated %+v, %t", got, ok)
	}
}

// With very many regions, a plan examines a sample, and later plans examine the other regions.
func TestSample(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it plans for very many regions")
	}
	const regions = 3 * maxExaminedRegions
	h := history(1, 0)
	c := cluster(2)
	for i := range regions {
		c.Regions = append(c.Regions, Region{Replicas: []int{0, 1}[i%2 : i%2+1], MB: 1, History: h})
	}
	seen := 0
	for at := int64(now); at < now+10*deferredPlanInterval; at += deferredPlanInterval {
		p := newPlan(at, c)
		first, step := p.sampleRegions()
		if first >= step {
			t.Fatalf("the sample begins at %d, with steps of %d", first, step)
		}
		seen |= 1 << first
		if looked := regions / step; looked > maxExaminedRegions || looked < maxExaminedRegions/2 {
			t.Errorf("a plan looks at %d regions", looked)
		}
		if seen == 1<<step-1 {
			return
		}
	}
	t.Error("some regions are never looked at")
}
