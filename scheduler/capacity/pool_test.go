package capacity

import (
	"slices"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/placement"
)

// layout builds a Cluster from datanodes and replicas with steady loads. A datanode can serve 1000
// units/s, and has a disk of 1000 bytes.
type layout struct {
	nodes  []Node
	tables []tableLayout
}

// tableLayout has a replica of each region in each group of datanodes. The first group leads.
type tableLayout struct {
	groups    [][]int
	regions   int
	rules     []placement.Rule
	abilities metasrvpb.AbilitySet
	store     metasrv.StoreID
	// reads is the load of all leaders. writes and bytes are the sums for one group.
	reads, writes, bytes float64
}

// add adds datanodes with labels such as "zone=a", and returns their indexes.
func (l *layout) add(count int, labels ...string) (group []int) {
	for range count {
		n := Node{ID: metasrv.NodeID(len(l.nodes) + 1), Capacity: 1000, DiskBytes: 1000, labels: labelsOf(labels...)}
		n.Zone = n.labels[zoneLabel]
		group, l.nodes = append(group, len(l.nodes)), append(l.nodes, n)
	}
	return group
}

func labelsOf(pairs ...string) map[string]string {
	labels := map[string]string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		labels[name] = value
	}
	return labels
}

func requires(label string) []placement.Rule { return []placement.Rule{{Require: labelsOf(label)}} }

func (l *layout) table(t tableLayout, groups ...[]int) {
	if t.groups = groups; t.regions == 0 {
		t.regions = 480
	}
	l.tables = append(l.tables, t)
}

// tier adds datanodes with a table that must stay on them.
func (l *layout) tier(name string, count int, writes, bytes float64) []int {
	group := l.add(count, "tier="+name)
	l.table(tableLayout{rules: requires("tier=" + name), writes: writes, bytes: bytes}, group)
	return group
}

// store adds datanodes of a shared store, with a table in it.
func (l *layout) store(id metasrv.StoreID, count int, writes float64) {
	group, abilities := l.add(count), metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_SHARED_STORAGE)
	for _, i := range group {
		l.nodes[i].sharedStore, l.nodes[i].abilities = id, abilities
	}
	l.table(tableLayout{store: id, abilities: abilities, writes: writes}, group)
}

func (l *layout) cluster() Cluster {
	c := Cluster{Nodes: slices.Clone(l.nodes), overloadedFor: lastingOverload}
	s, replicas := newSurveyor(noon, c.Nodes, nil), make([][]replica, len(l.nodes))
	for id, t := range l.tables {
		var rules []int
		for _, rule := range t.rules {
			rules, s.rules = append(rules, len(s.rules)), append(s.rules, rule)
		}
		class, parts := s.classOf(rules, t.abilities, t.store, len(t.groups)), float64(t.regions)
		for k, group := range t.groups {
			for i := range t.regions {
				r := replica{region: metasrv.NewRegionID(metasrv.TableID(id), uint32(i)), class: class, writes: t.writes / parts, bytes: t.bytes / parts}
				if k == 0 {
					r.leads, r.reads = true, t.reads/parts
				}
				replicas[group[i%len(group)]] = append(replicas[group[i%len(group)]], r)
			}
		}
	}
	for i := range c.Nodes {
		n := &c.Nodes[i]
		s.addNode(*n, slices.Values(replicas[i]))
		total := s.totals[n.ID]
		steady := nodes(1, total.load, total.load, total.load)[0]
		n.Load, n.recent, n.Ahead, n.Past = total.load, total.load, steady.Ahead, steady.Past
		n.DiskUsed += uint64(total.bytes + 0.5)
		n.saturated = total.load > saturationThreshold*n.Capacity
	}
	c.survey = *s.finish()
	return c
}

func TestAdviceWithinPools(t *testing.T) {
	zones := func(l *layout, a, b, c int) [][]int {
		return [][]int{l.add(a, "zone=a"), l.add(b, "zone=b"), l.add(c, "zone=c")}
	}
	for name, test := range map[string]struct {
		build func(*layout)
		// want is the end of the reason for an addition, or the beginning for a removal.
		want string
	}{
		"40 datanodes at 90 %": {func(l *layout) { l.table(tableLayout{writes: 36_000}, l.add(40)) }, "needs 8 more"},
		"40 saturated ones":    {func(l *layout) { l.table(tableLayout{writes: 40_000}, l.add(40)) }, "needs 27 more"},
		"a hot tier, and a table on both tiers": {func(l *layout) {
			l.table(tableLayout{writes: 20}, l.tier("hot", 8, 7200, 0), l.tier("cold", 16, 0, 0))
		}, "needs 2 more with tier=hot"},
		"load that may leave the tier": {func(l *layout) {
			l.table(tableLayout{writes: 2400}, l.tier("hot", 4, 1200, 0))
			l.tier("cold", 2, 0, 0)
		}, ""},
		"load in one tier, disks in another": {func(l *layout) {
			l.tier("cold", 10, 0, 9000)
			l.tier("hot", 4, 3200, 0)
		}, "needs 1 more with tier=hot, 2 more with tier=cold"},
		"a small zone":          {func(l *layout) { l.table(tableLayout{writes: 2400}, zones(l, 4, 4, 2)...) }, "needs 2 more in zone c"},
		"disks of a small zone": {func(l *layout) { l.table(tableLayout{bytes: 1800}, zones(l, 4, 4, 2)...) }, "needs 1 more in zone c"},
		"reads may leave a zone": {func(l *layout) {
			l.table(tableLayout{reads: 900, writes: 900}, zones(l, 2, 2, 2)...)
		}, ""},
		"fewer replicas than zones": {func(l *layout) {
			z := zones(l, 8, 1, 1)
			l.table(tableLayout{writes: 1800}, z[0], slices.Concat(z[1], z[2]))
		}, "needs 1 more without zone=a"},
		"more replicas than zones": {func(l *layout) {
			l.table(tableLayout{writes: 1800}, l.add(4, "zone=a"), l.add(4, "zone=a"), l.add(2, "zone=b"))
		}, "needs 1 more in zone b"},
		"a spread rule": {func(l *layout) {
			l.table(tableLayout{rules: []placement.Rule{{Spread: "room"}}, writes: 1800}, l.add(6, "room=1"), l.add(2, "room=2"))
		}, "needs 1 more with room=2"},
		"a leader rule": {func(l *layout) {
			l.table(tableLayout{rules: []placement.Rule{{Leaders: true, Require: labelsOf("zone=a")}}, reads: 1400, writes: 400}, zones(l, 2, 2, 2)...)
		}, "needs 1 more in zone a"},
		"a rule that no datanode matches": {func(l *layout) {
			l.table(tableLayout{rules: requires("tier=hot")}, zones(l, 1, 1, 1)...)
		}, "needs 3 more with tier=hot"},
		"a leader rule that no datanode matches": {func(l *layout) {
			l.table(tableLayout{rules: []placement.Rule{{Leaders: true, Require: labelsOf("zone=d")}}}, zones(l, 1, 1, 1)...)
		}, "needs 1 more in zone d"},
		"only rules that select the datanodes are named": {func(l *layout) {
			l.table(tableLayout{rules: []placement.Rule{
				{Name: "a", Require: labelsOf("x=1")}, {Name: "b", Spread: "room"},
				{Name: "c", Forbid: labelsOf("y=1")}, {Name: "d", Require: labelsOf("z=1"), Leaders: true},
			}}, l.add(3))
		}, `a table needs datanodes with x=1 without y=1 (rule "a", rule "c"), and`},
		"tables with different abilities share new datanodes": {func(l *layout) {
			z := zones(l, 1, 1, 1)
			l.table(tableLayout{rules: requires("tier=hot")}, z...)
			l.table(tableLayout{rules: requires("tier=hot"), abilities: metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_TTL)}, z[:2]...)
		}, "needs 3 more with tier=hot and the ability ttl"},
		"rules that require two zones": {func(l *layout) {
			l.table(tableLayout{rules: append(requires("zone=a"), requires("zone=b")...)}, zones(l, 1, 1, 1)...)
		}, ""},
		"a rule that forbids what it requires": {func(l *layout) {
			l.table(tableLayout{rules: []placement.Rule{{Require: labelsOf("x=1"), Forbid: labelsOf("x=1")}}}, l.add(3))
		}, ""},
		"an ability": {func(l *layout) {
			able := l.add(6)[:1]
			l.nodes[0].abilities = metasrvpb.AbilitiesOf(metasrvpb.Ability_ABILITY_TTL)
			l.table(tableLayout{abilities: l.nodes[0].abilities, writes: 900}, able)
		}, "needs 1 more with the ability ttl"},
		"a busy store beside an idle one": {func(l *layout) {
			l.store(7, 4, 3600)
			l.store(8, 8, 0)
		}, "needs 1 more with shared store 7"},
		"busy local tables beside an idle store": {func(l *layout) {
			l.table(tableLayout{writes: 3600}, l.add(4))
			l.store(7, 8, 0)
		}, "needs 1 more with local storage"},
		"overlapping pools": {func(l *layout) {
			both := l.add(4, "x=1", "y=1")
			l.table(tableLayout{rules: requires("x=1"), writes: 2400}, append(l.add(1, "x=1"), both...))
			l.table(tableLayout{rules: requires("y=1"), writes: 2400}, append(l.add(1, "y=1"), both...))
			l.add(10)
		}, "needs 1 more with x=1"},
		"one large datanode": {func(l *layout) {
			l.table(tableLayout{writes: 3800}, l.add(1), l.add(4))
			l.nodes[0].Capacity = 20_000
		}, "needs 2 more"},
		"replicas of 60 %": {func(l *layout) {
			l.table(tableLayout{regions: 6, writes: 3600}, l.add(5), l.add(5))
		}, "don't fit on 10 datanodes; the cluster needs 2 more"},
		"moves would end the overload": {func(l *layout) { l.table(tableLayout{regions: 4, writes: 2400}, l.add(4)[:3]) }, ""},
		"a hot key":                    {func(l *layout) { l.table(tableLayout{regions: 1, writes: 3000}, l.add(2), l.add(2)) }, ""},
		"an idle tier shrinks beside a busy one": {func(l *layout) {
			l.tier("hot", 20, 14_000, 0)
			l.tier("cold", 4, 40, 0)
		}, "without node 21,"},
		"an idle tier with full disks": {func(l *layout) {
			l.tier("hot", 4, 2000, 0)
			l.tier("cold", 16, 0, 11_000)
		}, ""},
		"the last pod is hot": {func(l *layout) {
			l.tier("hot", 4, 2000, 0)
			l.tier("cold", 16, 0, 0)
			l.nodes[0].Ordinal = 20
		}, ""},
		"a needed datanode doesn't keep others": {func(l *layout) {
			l.tier("cold", 1, 0, 0)
			l.tier("hot", 6, 600, 0)
			l.nodes[0].refusedAt = noon
		}, "without node 2,"},
	} {
		l, got := &layout{}, ""
		test.build(l)
		for _, a := range Decide(noon, l.cluster(), defaultTimes) {
			got += a.reason()
		}
		if (got == "") != (test.want == "") || !strings.HasSuffix(got, test.want) && !strings.HasPrefix(got, test.want) {
			t.Errorf("%s: the advice is %q, want %q", name, got, test.want)
		}
	}
}

// At steady loads, each tier only grows or only shrinks, until no advice is left.
func TestTiersSettle(t *testing.T) {
	for load := 300.0; load < 10_000; load *= 1.5 {
		sizes, changes := map[string]int{"hot": 6, "cold": 6}, map[string]int{}
		resize := func(tier string, by int) {
			if changes[tier]*by < 0 || tier == "" {
				t.Fatalf("load %.0f: the tier %q changes by %d after %v", load, tier, by, changes)
			}
			sizes[tier] += by
			changes[tier] += by
		}
		for {
			l := &layout{}
			l.table(tableLayout{writes: 10}, l.tier("hot", sizes["hot"], load, 100), l.tier("cold", sizes["cold"], 50, 2000))
			advice := Decide(noon, l.cluster(), defaultTimes)
			if len(advice) == 0 {
				break
			}
			for _, p := range advice[0].Pools {
				resize(p.Labels["tier"], int(p.Count))
			}
			if advice[0].Kind == kindRemove {
				tier := l.nodes[advice[0].Node-1].labels["tier"]
				if sizes[tier] == 1 { // whyNotRemovable refuses that
					break
				}
				resize(tier, -1)
			}
		}
		if used := load / 1000 / float64(sizes["hot"]); used > scaleOutThreshold || used < 0.3 || sizes["cold"] != 3 {
			t.Errorf("load %.0f: the tiers have %v datanodes", load, sizes)
		}
	}
}

// The cluster has a million regions with three replicas, on 900 datanodes.
func BenchmarkSurveyAndDecide(b *testing.B) {
	l := &layout{}
	l.table(tableLayout{regions: 1_000_000, writes: 60_000}, l.add(300, "zone=a"), l.add(300, "zone=b"), l.add(300, "zone=c"))
	for b.Loop() {
		Decide(noon, l.cluster(), defaultTimes)
	}
}
