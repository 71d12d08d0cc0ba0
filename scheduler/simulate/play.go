package simulate

import (
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
	"github.com/metasrv/metasrv/scheduler/load"
)

// Policy is a balancing algorithm under test. It returns the changes to start at the given scenario
// time, and must not modify c.
type Policy func(at int64, c *balance.Cluster) []balance.Decision

// Result is the outcome of a scenario.
type Result struct {
	// Figures holds the summary statistics of the run.
	Figures
	// Log lists all executed decisions.
	Log []Entry
	// Utilisation is indexed by step and then by node. It is NaN while a node is offline.
	Utilisation [][]float32
	// SetBack is the reason why a policy was downgraded from "auto" to "advise" mode, or "".
	SetBack string
	// Violations[i] is the number of regions that violate Scenario.Rules[i] at the end of the run.
	Violations []int
	// Scaling describes each decision of the policy capacity, and whether it could be followed.
	Scaling []string
	// Unplaced has, by table, the seconds of its Lifetime in which too few nodes could take it.
	Unplaced map[int]int64
}

// Play simulates s with the given policy, which sees the cluster state without measurement noise. A
// nil policy disables balancing.
func Play(s *Scenario, policy Policy) *Result {
	return newSimulation(s).run(policy, nil)
}

// PlayProduction simulates s with the real scheduler and its default settings. The scheduler
// estimates capacities and speeds from simulated heartbeats.
func PlayProduction(s *Scenario) *Result {
	return playProduction(s, func(live *productionPolicy) Policy { return live.decide })
}

// playProduction simulates s with the policy that adapt derives from the real scheduler.
func playProduction(s *Scenario, adapt func(*productionPolicy) Policy) *Result {
	own := *s
	own.Regions = slices.Clip(s.Regions) // splits append to it
	p := newSimulation(&own)
	p.histories.unitsPerLoad = capacityUnitsPerLoad(s)
	live := newProductionPolicy(p)
	r := p.run(adapt(live), live.observe)
	r.SetBack = live.scheduler.DowngradeReason()
	if why := live.platform.downgradeReason(); why != "" {
		r.SetBack = why
	}
	return r
}

// simulation is the state of a running scenario.
type simulation struct {
	*cluster

	curves    loadCurves
	policy    Policy
	histories *historyRecorder
	collector statsCollector
	log       []Entry
	scaling   []string
	unplaced  map[int]int64
}

func newSimulation(s *Scenario) *simulation {
	return &simulation{
		cluster: newCluster(s), curves: newLoadCurves(s), histories: newHistoryRecorder(s), collector: newStatsCollector(),
		unplaced: map[int]int64{},
	}
}

// run replays the warm-up period (Scenario.History) and then simulates the scenario. If observe is
// not nil, it is called for each warm-up step.
func (p *simulation) run(policy Policy, observe func(at int64)) *Result {
	s := p.scenario
	p.policy = policy
	for at := -s.History / s.Step * s.Step; at < 0 && policy != nil; at += s.warmUpStep(at) {
		p.curves.evaluate(at, p.loads)
		p.applyLifetimes(at)
		p.histories.recordStep(at, s.warmUpStep(at), p.loads, p.visible.Regions)
		if observe != nil {
			p.updateUtilisation()
			observe(at)
		}
	}
	for at := int64(0); at < s.Duration; at += s.Step {
		p.step(at)
	}
	p.collector.LostRegions, p.collector.ShortRegions = p.countLosses()
	return &Result{
		Figures: p.collector.stats(s), Log: p.log, Utilisation: p.collector.utilisation,
		Violations: p.countViolations(), Scaling: p.scaling, Unplaced: p.unplaced,
	}
}

// warmUpStep returns the length of the warm-up step that begins at the given time.
func (s *Scenario) warmUpStep(at int64) int64 {
	if s.CoarseHistory && at < -2*hour && at%load.Window == 0 {
		return max(1, load.Window/s.Step) * s.Step
	}
	return s.Step
}

func (p *simulation) step(at int64) {
	p.curves.evaluate(at, p.loads)
	p.finishRestarts(at)
	p.applyLifetimes(at)
	for _, e := range p.scenario.Events {
		if at-p.scenario.Step < e.At && e.At <= at {
			p.logDecisions(at, p.applyEvent(e, at)...)
		}
	}
	p.updateUtilisation()
	p.collector.recordStep(p.visible.Nodes)
	p.logDecisions(at, p.startRebuilds(at)...)
	if p.policy != nil {
		p.histories.recordStep(at, p.scenario.Step, p.loads, p.visible.Regions)
		p.visible.Pending = p.pendingDecisions()
		for _, d := range p.policy(at, &p.visible) {
			p.execute(at, d)
		}
	}
	p.growRegions()
	p.advanceCopiesAndTransfers()
	p.finishSplits()
}

// execute starts the move or leader transfer d. An invalid d is only counted in Stats.Refused.
func (p *simulation) execute(at int64, d balance.Decision) {
	if !p.canExecute(d) {
		p.collector.Refused++
		return
	}
	r := &p.visible.Regions[d.Region]
	p.collector.countDecision(at, r, d)
	p.logDecisions(at, d)
	if d.Op == balance.Lead {
		p.pendingTransfers = append(p.pendingTransfers, d)
		p.busy[d.Region], r.Led = true, at
		return
	}
	p.beginCopy(d, d.From)
	r.Moved = at
	if r.Replicas[0] == d.From {
		r.Led = at
	}
}
