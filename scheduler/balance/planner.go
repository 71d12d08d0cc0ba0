package balance

import "slices"

// Planner decides when to plan. Its zero value is ready for use.
type Planner struct {
	// Period is the time between two plans, in seconds. 0 stands for 10 minutes. With busy nodes it
	// is 3/10 of that, and 1/10 while changes wait.
	Period int64

	begun bool
	// planned is when the last plan was made, and pause the time until the next one.
	planned, pause int64
	last           *Assessment
}

// Problems returns what the last plan could not mend, such as placement rules that can't be
// followed.
func (p *Planner) Problems() []Problem {
	if p.last == nil {
		return nil
	}
	return p.last.plan.problems
}

// Hot reports whether the node is so busy that it needs relief within minutes.
func (n *Node) Hot() bool { return n.Live && max(n.Utilisation, n.Recent) > hotNode }

// Full reports whether the disk of the node is so full that replicas have to leave it.
func (n *Node) Full() bool { return n.Live && n.DiskMB > 0 && n.DiskUsedMB > fullDisk*n.DiskMB }

// Due reports whether Decide would plan now. So a caller needn't collect a million regions for
// nothing.
func (p *Planner) Due(now int64, nodes []Node) bool {
	since := now - p.planned
	isSetBack := since < 0 // the clock was ahead
	return !p.begun || isSetBack || since >= p.pause || since >= p.part(hotPeriod) && slices.ContainsFunc(nodes, func(n Node) bool { return n.Hot() })
}

// Decide returns what is to change now, in the order of its worth. Call it at least every minute.
// Most calls return at once, without decisions. Times are in Unix seconds.
func (p *Planner) Decide(now int64, c *Cluster) []Decision {
	if !p.Due(now, c.Nodes) {
		return nil
	}
	plan := newPlan(now, c)
	decisions, held := plan.decide()
	p.begun, p.planned, p.last = true, now, plan.assessment()
	// The next plan comes right after the next observation of the histories.
	p.pause = p.part(period) - max(0, now-p.part(recording))%p.part(period)
	if held {
		p.Hasten()
	}
	return decisions
}

// Correct returns what is to change now for other reasons than the load, as with
// Cluster.IgnoreLoad. It doesn't delay the next plan of Decide. held means that other changes wait.
func (p *Planner) Correct(now int64, c *Cluster) (decisions []Decision, held bool) {
	unloaded := *c
	unloaded.IgnoreLoad = true
	plan := newPlan(now, &unloaded)
	decisions, held = plan.decide()
	p.last = plan.assessment()
	return decisions, held
}

// Hasten lets Decide plan again a minute after its last plan, because some changes have to wait.
func (p *Planner) Hasten() { p.pause = p.part(heldPeriod) }

// part returns a time that is as long relative to Period as it is relative to 10 minutes.
func (p *Planner) part(seconds int64) int64 {
	if p.Period == 0 {
		return seconds
	}
	return p.Period * seconds / period
}
