package balance

import "slices"

// Planner decides when to plan. Its zero value is ready for use.
type Planner struct {
	// Period is the time between two plans, in seconds. 0 stands for 10 minutes. With busy nodes it
	// is 3/10 of that, and 1/10 while changes wait.
	Period int64

	hasPlanned bool
	// plannedAt is when the last plan was made, and interval is the time until the next one.
	plannedAt, interval int64
	last                *Assessment
}

// Problems returns what the last plan could not fix, such as placement rules that can't be
// followed.
func (p *Planner) Problems() []Problem {
	if p.last == nil {
		return nil
	}
	return p.last.plan.problems
}

// Hot reports whether the node is so busy that it needs relief within minutes.
func (n *Node) Hot() bool { return n.Live && max(n.Utilisation, n.Recent) > hotUtilisation }

// Full reports whether the disk of the node is so full that replicas have to leave it.
func (n *Node) Full() bool { return n.Live && n.DiskMB > 0 && n.DiskUsedMB > fullDisk*n.DiskMB }

// Due reports whether Decide would plan now. So a caller needn't collect a million regions for
// nothing.
func (p *Planner) Due(now int64, nodes []Node) bool {
	since := now - p.plannedAt
	clockWentBack := since < 0 // the clock was ahead
	return !p.hasPlanned || clockWentBack || since >= p.interval || since >= p.scaleInterval(hotPeriod) && slices.ContainsFunc(nodes, func(n Node) bool { return n.Hot() })
}

// Decide returns the changes to make now, the best first. Call it at least every minute. Most calls
// return at once, without decisions. Times are in Unix seconds.
func (p *Planner) Decide(now int64, c *Cluster) []Decision {
	if !p.Due(now, c.Nodes) {
		return nil
	}
	plan := newPlan(now, c)
	decisions, deferred := plan.decide()
	p.hasPlanned, p.plannedAt, p.last = true, now, plan.assessment()
	// Plan again right after the next update of the load histories.
	p.interval = p.scaleInterval(period) - max(0, now-p.scaleInterval(historyDelay))%p.scaleInterval(period)
	if deferred {
		p.Hasten()
	}
	return decisions
}

// Correct returns the changes that don't depend on the load, as with Cluster.IgnoreLoad. It doesn't
// delay the next plan of Decide. deferred means that further changes must wait.
func (p *Planner) Correct(now int64, c *Cluster) (decisions []Decision, deferred bool) {
	unloaded := *c
	unloaded.IgnoreLoad = true
	plan := newPlan(now, &unloaded)
	decisions, deferred = plan.decide()
	p.last = plan.assessment()
	return decisions, deferred
}

// Hasten lets Decide plan again a minute after its last plan, because some changes have to wait.
func (p *Planner) Hasten() { p.interval = p.scaleInterval(deferredPeriod) }

// scaleInterval scales an interval by the ratio of Period to the default period.
func (p *Planner) scaleInterval(seconds int64) int64 {
	if p.Period == 0 {
		return seconds
	}
	return p.Period * seconds / period
}
