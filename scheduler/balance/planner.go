package balance

import "slices"

// Planner runs the balancing algorithm periodically, and keeps the result of the last run. Its zero
// value is ready for use.
type Planner struct {
	// Period is the interval between plans, in seconds. 0 means 10 minutes. The interval shrinks to
	// 30% of Period while a node is hot, and to 10% while changes are deferred.
	Period int64

	hasPlanned bool
	// plannedAt is when the last plan was made, and interval is the time until the next one.
	plannedAt, interval int64
	lastAssessment      *Assessment
}

// Problems returns what the last plan could not fix, such as placement rules that can't be
// followed.
func (p *Planner) Problems() []Problem {
	if p.lastAssessment == nil {
		return nil
	}
	return p.lastAssessment.plan.problems
}

// Hot reports whether the node is live and so highly utilised that it should shed load within
// minutes.
func (n *Node) Hot() bool { return n.Live && max(n.Utilisation, n.Recent) > hotUtilisation }

// Measured returns the utilisation that decisions and their reasons show. For a hot node, it
// follows a rise within minutes.
func (n *Node) Measured() float64 {
	if n.Hot() {
		return max(n.Utilisation, n.Recent)
	}
	return n.Utilisation
}

// Full reports whether the disk of the node is so full that replicas have to leave it.
func (n *Node) Full() bool {
	return n.Live && n.DiskMB > 0 && n.DiskUsedMB > fullDiskThreshold*n.DiskMB
}

// Due reports whether Decide would plan now. Callers use it to avoid building an expensive Cluster
// snapshot that Decide would ignore.
func (p *Planner) Due(now int64, nodes []Node) bool {
	since := now - p.plannedAt
	clockWentBack := since < 0 // plannedAt was read from a clock that ran ahead
	return !p.hasPlanned || clockWentBack || since >= p.interval || since >= p.scaleInterval(hotNodePlanInterval) && slices.ContainsFunc(nodes, func(n Node) bool { return n.Hot() })
}

// Decide returns the changes to make now, the best first. Call it at least every minute. Most calls
// return at once, without decisions. Times are in Unix seconds.
func (p *Planner) Decide(now int64, c *Cluster) []Decision {
	if !p.Due(now, c.Nodes) {
		return nil
	}
	plan := newPlan(now, c)
	decisions, deferred := plan.decide()
	p.hasPlanned, p.plannedAt, p.lastAssessment = true, now, plan.assessment()
	// Plan again right after the next update of the load histories.
	p.interval = p.scaleInterval(defaultPlanInterval) - max(0, now-p.scaleInterval(historyUpdateDelay))%p.scaleInterval(defaultPlanInterval)
	if deferred {
		p.ShortenInterval()
	}
	return decisions
}

// PlanCorrections plans only the changes that don't depend on load, as if Cluster.IgnoreLoad were
// set. It doesn't affect when Decide plans next. deferred reports that some changes were postponed.
func (p *Planner) PlanCorrections(now int64, c *Cluster) (decisions []Decision, deferred bool) {
	unloaded := *c
	unloaded.IgnoreLoad = true
	plan := newPlan(now, &unloaded)
	decisions, deferred = plan.decide()
	p.lastAssessment = plan.assessment()
	return decisions, deferred
}

// ShortenInterval shortens the current planning interval to a tenth of Period (by default one
// minute). Call it when changes had to be postponed.
func (p *Planner) ShortenInterval() { p.interval = p.scaleInterval(deferredPlanInterval) }

// scaleInterval scales an interval by the ratio of Period to the default period.
func (p *Planner) scaleInterval(seconds int64) int64 {
	if p.Period == 0 {
		return seconds
	}
	return p.Period * seconds / defaultPlanInterval
}
