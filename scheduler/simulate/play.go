package simulate

import "github.com/metasrv/metasrv/scheduler/balance"

// Policy returns the changes to make at a time. It must not change the cluster.
type Policy func(at int64, c *balance.Cluster) []balance.Decision

// Result is the outcome of a scenario.
type Result struct {
	// Figures has the Stats of the run.
	Figures
	// Log has all decisions that were executed.
	Log []Entry
	// Utilisation has the utilisation by step and node. It is NaN for an absent node.
	Utilisation [][]float32
	// SetBack is the reason why a policy was demoted to advice only, or "".
	SetBack string
	// Violations has the number of regions that violate each of the scenario's rules in the end.
	Violations []int
}

// Play runs a scenario with a policy that sees the cluster as it is. Without a policy, nothing
// moves.
func Play(s *Scenario, policy Policy) *Result {
	return newSimulation(s).run(policy, nil)
}

// PlayProduction runs a scenario with the scheduler of the metasrv leader, with its default
// settings. The scheduler estimates capacities and speeds from what the nodes report.
func PlayProduction(s *Scenario) *Result {
	p := newSimulation(s)
	p.histories.unit = unitOf(s)
	live := newProduction(p)
	r := p.run(live.decide, live.observe)
	r.SetBack = live.scheduler.SetBack()
	return r
}

// simulation is the state of a running scenario.
type simulation struct {
	*cluster

	curves    loads
	policy    Policy
	histories *histories
	collector collector
	log       []Entry
}

func newSimulation(s *Scenario) *simulation {
	return &simulation{cluster: newCluster(s), curves: newLoads(s), histories: newHistories(s), collector: newCollector()}
}

// run plays the history, and then the scenario. Unless observe is nil, it is called in each step of
// the history.
func (p *simulation) run(policy Policy, observe func(at int64)) *Result {
	s := p.scenario
	p.policy = policy
	for at := -s.History / s.Step * s.Step; at < 0 && policy != nil; at += s.Step {
		p.curves.at(at, p.loads)
		p.histories.add(at, s.Step, p.loads, p.visible.Regions)
		if observe != nil {
			p.serve()
			observe(at)
		}
	}
	for at := int64(0); at < s.Duration; at += s.Step {
		p.step(at)
	}
	return &Result{Figures: p.collector.stats(s), Log: p.log, Utilisation: p.collector.utilisation, Violations: p.violations()}
}

func (p *simulation) step(at int64) {
	p.curves.at(at, p.loads)
	p.finishRestarts(at)
	for _, e := range p.scenario.Events {
		if at-p.scenario.Step < e.At && e.At <= at {
			p.record(at, p.applyEvent(e, at)...)
		}
	}
	p.serve()
	p.collector.recordStep(p.visible.Nodes)
	p.record(at, p.rebuild(at)...)
	if p.policy != nil {
		p.histories.add(at, p.scenario.Step, p.loads, p.visible.Regions)
		p.visible.Pending = p.pending()
		for _, d := range p.policy(at, &p.visible) {
			p.execute(at, d)
		}
	}
	p.grow()
	p.advance()
}

// execute begins a change, or counts it as refused.
func (p *simulation) execute(at int64, d balance.Decision) {
	if !p.canExecute(d) {
		p.collector.Refused++
		return
	}
	r := &p.visible.Regions[d.Region]
	p.collector.countDecision(at, r, d)
	p.record(at, d)
	if d.Op == balance.Lead {
		p.elected = append(p.elected, d)
		p.busy[d.Region], r.Led = true, at
		return
	}
	p.beginCopy(d, d.From)
	r.Moved = at
	if r.Replicas[0] == d.From {
		r.Led = at
	}
}
