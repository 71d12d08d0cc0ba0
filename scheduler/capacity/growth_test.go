package capacity

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/decision"
)

// growth follows the advice for a cluster, with one plan in each hour.
type growth struct {
	// build describes the cluster with a number of added datanodes.
	build     func(l *layout, added int)
	added     int
	now       time.Time
	decisions []*metasrvpb.Decision
}

// follow adds at most perDecision datanodes for each decision. It returns why the policy has
// stopped, or "" if it hasn't.
func (g *growth) follow(hours, perDecision int) string {
	auto := &metasrvpb.SchedulerSettings{Policies: []*metasrvpb.PolicySetting{{Policy: capacityPolicy, Mode: modeAuto}}}
	settings := decision.WithDefaults(&storagepb.SchedulerRecord{Settings: auto})
	for range hours {
		g.now = g.now.Add(time.Hour)
		l := &layout{}
		g.build(l, g.added)
		o := clusterObservation{Cluster: l.cluster(), statuses: make([]heartbeat.NodeStatus, len(l.nodes))}
		if _, why := o.judgeScaleOut(g.decisions, settings, g.now); why != "" {
			return why
		}
		a, needed := o.adviseAdd(g.now, defaultTimes, 0)
		if !needed {
			return ""
		}
		if why := o.limitGrowth(&a, settings, g.decisions, g.now); why != "" {
			return why
		}
		d := o.newDecision(a, g.now)
		d.State, d.EndedAtMs = stateDone, g.now.UnixMilli()
		g.decisions = slices.Insert(g.decisions, 0, d)
		g.added += min(perDecision, a.count())
	}
	return ""
}

func inWrongTier(l *layout, added int) {
	l.tier("hot", 6, 6000, 0)
	l.add(added, "tier=cold")
}

func TestJudgementOfAddedDatanodes(t *testing.T) {
	const failed = "added datanodes should have taken"
	// rising returns the demand that keeps the cluster at 90 %.
	rising := func(added int) float64 { return 900 * float64(6+added) }
	for name, test := range map[string]struct {
		build func(*layout, int)
		want  string
	}{
		"a tripled load":              {func(l *layout, n int) { l.tier("hot", 6+n, min(13_400, 1000*float64(6+n)), 0) }, ""},
		"load rises forever":          {func(l *layout, n int) { l.tier("hot", 6+n, rising(n), 0) }, "quadrupled within a day, to 24"},
		"data grows forever":          {func(l *layout, n int) { l.tier("hot", 6+n, 0, rising(n)) }, "doubled within a day, to 12"},
		"the wrong tier":              {inWrongTier, failed},
		"they take no load":           {func(l *layout, n int) { l.table(tableLayout{writes: 0.9 * rising(n)}, l.add(6 + n)[:6]) }, failed},
		"regions rest for some hours": {func(l *layout, n int) { l.table(tableLayout{writes: rising(min(n, 3))}, l.add(6 + n)[:6]) }, ""},
		"copies are slow": {func(l *layout, n int) {
			l.table(tableLayout{writes: rising(min(n, 6))}, l.add(6 + n)[:6])
			l.nodes[0].copying = true
		}, ""},
		"replicas get their datanodes": {func(l *layout, n int) {
			l.add(5)
			l.table(tableLayout{rules: requires("tier=hot")}, slices.Repeat([][]int{l.add(1+n, "tier=hot")}, 5)...)
		}, ""},
		"replicas get the wrong tier": {func(l *layout, n int) {
			l.table(tableLayout{rules: requires("tier=hot")}, l.add(2, "tier=hot"), l.add(1+n), l.add(1))
		}, "none of the last 3 added datanodes is a datanode with tier=hot"},
		"an empty pool stays empty": {func(l *layout, n int) {
			l.table(tableLayout{rules: requires("tier=hto")}, l.add(6+n, "tier=hot"))
		}, "none of the last 3 added datanodes is a datanode with tier=hto"},
		"others fill the disks": {func(l *layout, n int) {
			for _, i := range l.tier("hot", 6+n, 0, 60) {
				l.nodes[i].DiskUsed = 900
			}
		}, failed},
	} {
		for _, perDecision := range []int{1, 100} {
			g := &growth{build: test.build, now: noon}
			if got := g.follow(20, perDecision); (got == "") != (test.want == "") || !strings.Contains(got, test.want) || g.added < 3 {
				t.Errorf("%s, %d for each decision: %q after %d datanodes, want %q", name, perDecision, got, g.added, test.want)
			}
		}
	}
}

func TestRetryRisksOneDatanode(t *testing.T) {
	g := &growth{build: inWrongTier, now: noon}
	for _, want := range []int{4, 5} {
		if why := g.follow(5, 100); why == "" || g.added != want {
			t.Fatalf("set back with %q after %d datanodes, want %d", why, g.added, want)
		}
	}
	g.build = func(l *layout, added int) { // the platform is repaired
		l.tier("hot", 6+added-5, 6000, 0)
		l.add(5, "tier=cold")
	}
	if why := g.follow(5, 100); why != "" || g.added != 7 {
		t.Errorf("set back with %q after %d datanodes, want 7 without a setback", why, g.added)
	}
}

func TestRefusalHoldsBackOnlyItsPools(t *testing.T) {
	a, c := &metasrvpb.PoolNeed{Zone: "a"}, &metasrvpb.PoolNeed{Zone: "c"}
	refused := []*metasrvpb.Decision{{Kind: kindAdd, State: stateRejected, EndedAtMs: noon.UnixMilli(), NeededPools: []*metasrvpb.PoolNeed{c}}}
	for need, want := range map[*metasrvpb.PoolNeed]bool{a: false, c: true} {
		if got := defaultTimes.inCooldown(noon, Advice{Kind: kindAdd, Pools: []*metasrvpb.PoolNeed{need}}, refused); got != want {
			t.Errorf("zone %s waits: %t", need.Zone, got)
		}
	}
}

// An older member's decisions can't name a pool, so a platform would add useless datanodes.
func TestNoPoolNeedsDuringUpgrade(t *testing.T) {
	l := &layout{}
	inWrongTier(l, 6)
	c := l.cluster()
	c.withoutPoolNeeds = true
	if a, needed := c.adviseAdd(noon, defaultTimes, 0); needed {
		t.Error(a.reason())
	}
}
