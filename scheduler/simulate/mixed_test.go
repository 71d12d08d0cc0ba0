package simulate

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/load"
)

// TestMixedScenarios checks the properties that DESIGN.md lists, on $SCHEDULES scenarios.
func TestMixedScenarios(t *testing.T) {
	if testing.Short() {
		t.Skip("skipped with -short: it simulates days")
	}
	skipUnderRace(t)
	first := seed.Base(t)
	count, err := strconv.ParseUint(cmp.Or(os.Getenv("SCHEDULES"), "3"), 10, 64)
	if err != nil || count == 0 {
		t.Fatalf("SCHEDULES=%s can't be used: it must be a whole number from 1", os.Getenv("SCHEDULES"))
	}
	if only, ok := seed.ToReplay(t); ok {
		first, count = only, 1
	}
	var moves, undone atomic.Int64
	t.Run("seed", func(t *testing.T) {
		for n := first; n < first+count; n++ {
			t.Run(fmt.Sprint(n), func(t *testing.T) {
				t.Parallel()
				r := checkMixedScenario(t, n)
				moves.Add(int64(r.Moves))
				undone.Add(int64(r.Undone))
			})
		}
	})
	name := fmt.Sprintf("FIRST=%d: of %d moves, undone within a day", first, moves.Load())
	checkThresholds(t, threshold{name, float64(undone.Load()), 0.02 * float64(moves.Load())})
}

func TestMixedScenariosThatOnceFailed(t *testing.T) {
	suite.Simulation(t)
	skipUnderRace(t)
	for name, n := range map[string]uint64{
		"a split begins after exactly an hour": 2010,
		"a node with one huge burst is filled": 2046,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			checkMixedScenario(t, n)
		})
	}
}

// checkMixedScenario checks the properties that hold for each single scenario.
func checkMixedScenario(t *testing.T, n uint64) *Result {
	s := mixedScenario(t, n)
	if folder := os.Getenv("SCENARIO_OUT"); folder != "" {
		content, err := json.Marshal(s)
		if err := cmp.Or(err, os.WriteFile(filepath.Join(folder, fmt.Sprint(n, ".json")), content, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	var watch overloadWatch
	r := playProduction(s, func(live *productionPolicy) Policy {
		decide := func(at int64, c *balance.Cluster) []balance.Decision {
			decided := live.decide(at, c)
			c.Pending = live.pendingDecisions() // decide starts splits, and doesn't return them
			return decided
		}
		return watch.wrap(decide, live.scheduler.OverloadReason)
	})
	still := playWithoutBalance(s)
	t.Logf("SEED=%d: with/without balance: overload %.1f/%.1f, p99 %.3f/%.3f, hot %.3f/%.3f, moves %d/%d, splits %d/%d; %d undone, %.0f GB, %d leads (%s)",
		n, r.Overload, still.Overload, r.PeakP99, still.PeakP99, r.Hot, still.Hot, r.Moves, still.Moves, r.Splits, still.Splits, r.Undone, r.GB, r.Leads, s.Name)
	if r.Overload > 1.05*still.Overload {
		t.Errorf("SEED=%d: the overload is %.4g, but %.4g without balance", n, r.Overload, still.Overload)
	}
	if r.PeakP99 > 1.05*still.PeakP99 {
		t.Errorf("SEED=%d: the p99 of the busiest node is %.3f, but %.3f without balance", n, r.PeakP99, still.PeakP99)
	}
	if len(watch.neglected) > 0 {
		t.Errorf("SEED=%d: an overload of an hour has no relief and no reason, %d times from %+v", n, len(watch.neglected), watch.neglected[0])
	}
	if r.SetBack != "" {
		t.Errorf("SEED=%d: %s", n, r.SetBack)
	}
	return r
}

// playWithoutBalance is PlayProduction without moves and leader transfers for load. Rules, full
// disks, repairs and splits are handled as usual.
func playWithoutBalance(s *Scenario) *Result {
	return playProduction(s, func(live *productionPolicy) Policy {
		live.scheduler.TurnBalanceOff()
		return live.decide
	})
}

// overloadWatch finds nodes that have been overloaded for an hour, without relief or a reason.
type overloadWatch struct{ neglected []nodeAtTime }

type nodeAtTime struct {
	node int
	at   int64
}

// wrap returns policy with a check after each step. A node is being relieved if a change that takes
// load from it ran within the last planning interval.
func (w *overloadWatch) wrap(policy Policy, reason func(metasrv.NodeID) string) Policy {
	normalAt, relievedAt := map[int]int64{}, map[int]int64{}
	return func(at int64, c *balance.Cluster) []balance.Decision {
		decided := policy(at, c)
		for _, d := range slices.Concat(c.Pending, decided) {
			for _, node := range relievedNodes(d, &c.Regions[d.Region]) {
				relievedAt[node] = at
			}
		}
		for i, n := range c.Nodes {
			if n.Utilisation <= 1 {
				normalAt[i] = at
			} else if at-normalAt[i] >= hour && at-relievedAt[i] > load.Window && reason(metasrv.NodeID(n.ID)) == "" {
				w.neglected = append(w.neglected, nodeAtTime{i, at})
			}
		}
		return decided
	}
}

func relievedNodes(d balance.Decision, r *balance.Region) []int {
	switch {
	case d.Op == balance.Split:
		return r.Replicas
	case d.Op == balance.Lead && r.FollowerReads:
		return []int{d.To}
	}
	return []int{d.From}
}

func TestOverloadWatch(t *testing.T) {
	for _, test := range []struct {
		name, reason string
		log          []Entry
		want         []nodeAtTime
	}{
		{name: "neglected", want: []nodeAtTime{{0, hour}}},
		{name: "explained", reason: "no node has room"},
		{name: "being relieved", log: []Entry{{At: hour - 300, Op: balance.Move, To: 1}}},
		{name: "given up", log: []Entry{{At: 600, Op: balance.Move, To: 1}}, want: []nodeAtTime{{0, hour}}},
	} {
		s := constant(2, 600, roundRobin(3, 1, 1)...)
		s.Duration = hour + s.Step
		var watch overloadWatch
		Play(s, watch.wrap(script(test.log...), func(metasrv.NodeID) string { return test.reason }))
		if !slices.Equal(watch.neglected, test.want) {
			t.Errorf("%s: got %v, want %v", test.name, watch.neglected, test.want)
		}
	}
}

func TestWithoutBalanceOnlyRulesAndSplitsAct(t *testing.T) {
	s := constant(4, 400, []int{0}, []int{0}, []int{0}, []int{1}, []int{2})
	s.Nodes[1].Labels = &map[string]string{"old": "yes"}
	s.Rules = []Rule{{Name: "new", Forbid: s.Nodes[1].labels()}}
	s.Split, s.Regions[4].Write[0].Scale = true, 900
	if r := playWithoutBalance(s); r.Moves != 1 || r.Violations[0] != 0 || r.Splits != 1 || r.PeakP50 < 1.2 {
		t.Errorf("want one move for the rule, one split, and node 0 overloaded; got %v: %+v", r.Figures, r.Log)
	}
}

func TestUndoneCountsMovesBackWithinADay(t *testing.T) {
	s := constant(3, 100, []int{0})
	s.Step, s.Duration = hour, 2*oneDay
	r := Play(s, script(
		Entry{Op: balance.Move, From: 0, To: 1},
		Entry{At: 2 * hour, Op: balance.Move, From: 1, To: 2},
		Entry{At: 23 * hour, Op: balance.Move, From: 2, To: 0},
		Entry{At: 26 * hour, Op: balance.Move, From: 0, To: 1},
	))
	if r.Moves != 4 || r.Undone != 1 {
		t.Errorf("%d of %d moves are undone, want 1 of 4", r.Undone, r.Moves)
	}
}

func TestMixedScenariosRepeatAndObeyTheirRules(t *testing.T) {
	first := seed.ForSingleRun(t)
	for n := first; n < first+20; n++ {
		s := mixedScenario(t, n)
		if !reflect.DeepEqual(s, mixedScenario(t, n)) {
			t.Errorf("seed %d gives two different scenarios", n)
		}
		for i, count := range newCluster(s).countViolations() {
			if count > 0 {
				t.Errorf("seed %d (%s): %d regions violate the rule %s", n, s.Name, count, s.Rules[i].Name)
			}
		}
	}
}
