package simulate

import (
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/internal/devtools/seed"
	"github.com/metasrv/metasrv/internal/devtools/suite"
)

func balanced(s *Scenario) *Result { return PlayProduction(s) }

// average returns the mean stats of some results.
func average(results []*Result) (f Stats) {
	n := float64(len(results))
	for _, r := range results {
		f.CV += r.CV / n
		f.PeakP99 += r.PeakP99 / n
		f.Hot += r.Hot / n
		f.Moves += r.Moves
		f.Leads += r.Leads
		f.Returns += r.Returns
	}
	f.Moves /= len(results)
	f.Leads /= len(results)
	return f
}

// avoidablyHot returns the part of the time in which a node was hot although the mean utilisation
// was at most 75 %. Some seeds load a small cluster more than that, and then it needs another node.
func avoidablyHot(results ...*Result) float64 {
	var steps []float64
	for _, r := range results {
		for _, nodes := range r.Utilisation {
			var live []float64
			for _, u := range nodes {
				if !math.IsNaN(float64(u)) {
					live = append(live, float64(u))
				}
			}
			steps = append(steps, bit(slices.Max(live) > hotUtilisation && mean(live) <= 0.75))
		}
	}
	return mean(steps)
}

// threshold is an upper limit for one of the stats.
type threshold struct {
	name       string
	got, limit float64
}

func checkThresholds(t *testing.T, bars ...threshold) {
	t.Helper()
	for _, b := range bars {
		report := t.Errorf
		if b.got <= b.limit { // false for NaN
			report = t.Logf
		}
		report("%s: %.4g, want at most %.4g", b.name, b.got, b.limit)
	}
}

// playAndCheck balances a generated scenario, and checks the thresholds that hold for each
// scenario.
func playAndCheck(t *testing.T, s *Scenario) *Result {
	t.Helper()
	r := balanced(s)
	if r.CV > balancedCVThreshold || r.Returns > 0 || r.Refused > 0 || min(r.Settle, r.AfterEvent) == neverSettled || max(r.Settle, r.AfterEvent) > 30 {
		t.Errorf("%s: %v, %d returns, even after %d minutes, and %d minutes after the event; "+
			"want a CV up to %g, no refusals or returns, and an even load within 30 minutes",
			s.Name, r.Figures, r.Returns, r.Settle, r.AfterEvent, balancedCVThreshold)
	}
	return r
}

// The thresholds must hold for any seed, so most apply to means of several scenarios. They are
// about five standard deviations above the balancer's results.
func TestBarsOfGeneratedScenarios(t *testing.T) {
	suite.Simulation(t)
	skipUnderRace(t)
	const samples = 3
	first := seed.ForSingleRun(t) * samples
	var all, still, counted []*Result
	for _, kind := range kinds {
		if testing.Short() {
			playAndCheck(t, generated(kind, 6, first))
			continue
		}
		for i := range uint64(samples) {
			s := generated(kind, 6, first+i)
			all = append(all, playAndCheck(t, s))
			s.History = 0 // the baselines don't read it
			still, counted = append(still, Play(s, nil)), append(counted, Play(s, BalanceByCount))
		}
		checkThresholds(t, threshold{"CV of " + kind, average(all[len(all)-samples:]).CV, 0.067})
	}
	if testing.Short() {
		return
	}
	f, none, count := average(all), average(still), average(counted)
	checkThresholds(t,
		threshold{"CV", f.CV, 0.048},
		threshold{"CV relative to none", f.CV / none.CV, 0.2},
		threshold{"CV relative to count", f.CV / count.CV, 0.25},
		threshold{"avoidable time above 90 %", avoidablyHot(all...), 0.005},
		threshold{"p99 of the busiest node relative to count", f.PeakP99 / count.PeakP99, 0.81},
		threshold{"moves", float64(f.Moves), 31},
		threshold{"leader changes", float64(f.Leads), 62},
	)
}

// With 100 nodes, a plan looks only at the fullest and the emptiest nodes.
func TestBarsOfManyNodes(t *testing.T) {
	suite.Simulation(t)
	skipUnderRace(t)
	for _, nodes := range []int{30, 100} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			r := playAndCheck(t, generated("steady", nodes, seed.ForSingleRun(t)))
			checkThresholds(t,
				threshold{"CV", r.CV, balancedCVThreshold},
				threshold{"time above 90 %", r.Hot, 0.02},
				threshold{"moves for each node", float64(r.Moves) / float64(nodes), 13},
				threshold{"leader changes for each node", float64(r.Leads) / float64(nodes), 17},
			)
		})
	}
}

func TestEvenLoadStays(t *testing.T) {
	s := generated("steady", 6, seed.ForSingleRun(t))
	s.Regions = nil
	for i := range 60 {
		load := []Part{{Series: "one", Scale: 20}, {Series: "noise", Shift: float64(i * 10000), Scale: 1}}
		s.Regions = append(s.Regions, Region{Table: i / 6, MB: 1000, Replicas: []int{i % 6, (i + 1) % 6}, Write: load, Read: load})
	}
	if r := balanced(s); len(r.Log) > 0 {
		t.Errorf("%d decisions, such as %+v", len(r.Log), r.Log[0])
	}
}

// withExplicitLoads returns a scenario with the same loads as explicit series, one value for each
// step. The loads differ from a given time on.
func withExplicitLoads(s *Scenario, until int64) *Scenario {
	r := rand.New(rand.NewPCG(1, 1))
	changed := *s
	changed.Series, changed.Regions = map[string]Series{}, slices.Clone(s.Regions)
	all := newLoadCurves(s)
	for i := range s.Regions {
		spell := func(name string, c loadCurve) []Part {
			series := Series{Step: float64(s.Step)}
			for t := -s.History; t < s.Duration; t += s.Step {
				x := c.at(t)
				if t > until {
					x *= 3 * r.Float64()
				}
				series.Values = append(series.Values, x)
			}
			changed.Series[name] = series
			return []Part{{Series: name, Shift: float64(s.History), Scale: 1}}
		}
		changed.Regions[i].Write = spell(fmt.Sprint("write ", i), all.write[i])
		changed.Regions[i].Read = spell(fmt.Sprint("read ", i), all.read[i])
	}
	return &changed
}

func TestNoLoadFromTheFuture(t *testing.T) {
	const until = 10*hour + 300
	s := generated("hot table", 6, seed.ForSingleRun(t))
	decided := func(s *Scenario) []Entry {
		log := balanced(s).Log
		after := slices.IndexFunc(log, func(e Entry) bool { return e.At > until })
		if after < 1 {
			t.Fatalf("%d of %d decisions are after %d", after, len(log), until)
		}
		return log[:after]
	}
	want := decided(withExplicitLoads(s, s.Duration))
	if got := decided(withExplicitLoads(s, until)); !reflect.DeepEqual(got, want) {
		t.Errorf("the decisions before %d depend on later loads:\ngot  %v\nwant %v", until, got, want)
	}
}
