package balance

import "github.com/metasrv/metasrv/scheduler/load"

// Rating is the score of a possible change of a region.
type Rating struct {
	Op       string
	From, To int
	// Gain is the benefit of the change divided by its cost. A value above 1 means that the change
	// is worthwhile.
	Gain float64
}

// Assessment holds the node loads that a plan has computed, for scoring changes that the plan
// didn't choose. It is safe for concurrent use.
type Assessment struct{ plan plan }

// Assessment returns the assessment of the last plan, or nil if there was none.
func (p *Planner) Assessment() *Assessment { return p.lastAssessment }

// Idle reports whether the nodes have too little load for load balancing.
func (a *Assessment) Idle() bool { return a.plan.idle }

// BestChange returns the highest-scoring move or leader transfer for r, ignoring cooldowns and
// other limits. It returns false if no change is possible. r.Replicas must use the node indexes of
// the plan.
func (a *Assessment) BestChange(now int64, r Region) (best Rating, ok bool) {
	plan := a.plan
	cluster := *a.plan.cluster
	cluster.Regions, plan.cluster = []Region{r}, &cluster
	plan.frozenRegions, plan.costBuffer = make([]bool, 1), make([]float32, len(plan.hotAndColdNodes))
	for _, n := range r.Replicas {
		if !plan.nodes[n].live {
			return best, false
		}
	}
	var o load.Outlook
	r.History.Outlook(now, &o)
	consider := func(found Rating) {
		if !ok || found.Gain > best.Gain {
			best, ok = found, true
		}
	}
	for k, n := range r.Replicas {
		m := plan.newMoveCandidate(0, k, &o)
		for i, to := range plan.hotAndColdNodes {
			if plan.mayMoveTo(&r, n, to) {
				consider(Rating{Op: Move, From: n, To: to, Gain: float64((m.sourceGain - m.targetCosts[i]) / m.price)})
			}
		}
		if k > 0 && plan.mayLead(&r, n) {
			t, price := plan.newTransferCandidate(0, n, &o), plan.leaderTransferPrice()
			consider(Rating{Op: Lead, From: t.from, To: t.to, Gain: float64((t.gain + price) / price)})
		}
	}
	return best, ok
}

// assessment returns a copy of p with only the fields that an Assessment needs. It omits the
// regions.
func (p *plan) assessment() *Assessment {
	return &Assessment{plan{
		objective: p.objective, nodes: p.nodes, meanReplicas: p.meanReplicas, meanMB: p.meanMB, hotAndColdNodes: p.hotAndColdNodes,
		cluster: &Cluster{Nodes: p.cluster.Nodes, WriteWeight: p.cluster.WriteWeight, LeadWeight: p.cluster.LeadWeight},
		limits:  p.limits, constraints: p.constraints, problems: p.problems, idle: p.idle, overloads: p.overloads,
	}}
}
