package simulate

import "github.com/metasrv/metasrv/scheduler/balance"

// Policy returns what is to change at a time. It must not change the cluster.
type Policy func(at int64, c *balance.Cluster) []balance.Decision

// Result is what came of a scenario.
type Result struct {
	Figures
	// Log has all decisions that were executed.
	Log []Entry
	// Utilisation has each node in each step. A node that is not there has NaN.
	Utilisation [][]float32
	// SetBack says why a policy of the scheduler could only advise from some time on, or is "".
	SetBack string
	// Violations has the number of regions that violate each of the scenario's rules in the end.
	Violations []int
}

// Play runs a scenario with a policy that sees the cluster as it is. Without a policy, nothing
// moves.
func Play(s *Scenario, policy Policy) *Result {
	return newPlay(s).run(policy, nil)
}

// PlayProduction runs a scenario with the scheduler of the metasrv leader, with its default
// settings. The scheduler estimates capacities and speeds from what the nodes report.
func PlayProduction(s *Scenario) *Result {
	p := newPlay(s)
	p.memory.unit = unitOf(s)
	live := newProduction(p)
	r := p.run(live.decide, live.observe)
	r.SetBack = live.scheduler.SetBack()
	return r
}

// play is a scenario that is being played.
type play struct {
	*cluster

	curves loads
	policy Policy
	memory *memory
	gauge  gauge
	log    []Entry
}

func newPlay(s *Scenario) *play {
	return &play{cluster: newCluster(s), curves: newLoads(s), memory: newMemory(s), gauge: newGauge()}
}

// run plays the history, and then the scenario. Unless observe is nil, it is called in each step of
// the history.
func (p *play) run(policy Policy, observe func(at int64)) *Result {
	s := p.scenario
	p.policy = policy
	for at := -s.History / s.Step * s.Step; at < 0 && policy != nil; at += s.Step {
		p.curves.at(at, p.loads)
		p.memory.add(at, s.Step, p.loads, p.known.Regions)
		if observe != nil {
			p.serve()
			observe(at)
		}
	}
	for at := int64(0); at < s.Duration; at += s.Step {
		p.step(at)
	}
	return &Result{Figures: p.gauge.figures(s), Log: p.log, Utilisation: p.gauge.utilisation, Violations: p.violations()}
}

func (p *play) step(at int64) {
	p.curves.at(at, p.loads)
	p.comeBack(at)
	for _, e := range p.scenario.Events {
		if at-p.scenario.Step < e.At && e.At <= at {
			p.record(at, p.happen(e, at)...)
		}
	}
	p.serve()
	p.gauge.read(p.known.Nodes)
	p.record(at, p.rebuild(at)...)
	if p.policy != nil {
		p.memory.add(at, p.scenario.Step, p.loads, p.known.Regions)
		p.known.Pending = p.pending()
		for _, d := range p.policy(at, &p.known) {
			p.decide(at, d)
		}
	}
	p.grow()
	p.advance()
}

// decide begins a change, or counts it as refused.
func (p *play) decide(at int64, d balance.Decision) {
	if !p.possible(d) {
		p.gauge.Refused++
		return
	}
	r := &p.known.Regions[d.Region]
	p.gauge.count(at, r, d)
	p.record(at, d)
	if d.Op == balance.Lead {
		p.elected = append(p.elected, d)
		p.busy[d.Region], r.Led = true, at
		return
	}
	p.begin(d, d.From)
	r.Moved = at
	if r.Replicas[0] == d.From {
		r.Led = at
	}
}
