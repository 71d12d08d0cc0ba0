package balance

import (
	"cmp"

	"github.com/metasrv/metasrv/scheduler/load"
)

// Rating is the score of a possible change of a region.
type Rating struct {
	Op       string
	From, To int
	// Gain is the benefit of the change divided by its cost. A value above 1 means that the change
	// is worthwhile.
	Gain float64
	// Objection is why the change isn't made even if it is worthwhile, or "".
	Objection string
}

// isBetterThan prefers a change that a plan would make, and then the higher gain.
func (r Rating) isBetterThan(other Rating) bool {
	if r.isViable() != other.isViable() {
		return r.isViable()
	}
	return r.Gain > other.Gain
}

func (r Rating) isViable() bool { return r.Gain > 1 && r.Objection == "" }

// Assessment holds the node loads that a plan has computed, for scoring changes that the plan
// didn't choose. It is safe for concurrent use.
type Assessment struct{ plan plan }

// Assessment returns the assessment of the last plan, or nil if there was none.
func (p *Planner) Assessment() *Assessment { return p.lastAssessment }

// Idle reports whether the nodes have too little load for load balancing.
func (a *Assessment) Idle() bool { return a.plan.idle }

// BestChange returns the highest-scoring move or leader transfer for r, ignoring cooldowns and
// other limits. It returns false if no change is possible. r.Replicas must use the node indexes of
// the plan. A worthwhile change without an objection comes before all others.
func (a *Assessment) BestChange(now int64, r Region) (best Rating, ok bool) {
	plan := a.plan
	cluster := *a.plan.cluster
	cluster.Regions, plan.cluster = []Region{r}, &cluster
	for _, n := range r.Replicas {
		if !plan.nodes[n].live {
			return best, false
		}
	}
	var o load.Outlook
	r.History.LastingOutlook(now, plan.largeSwing, &o)
	consider := func(op string, from, to int, d *loadDelta, price float32) {
		found := Rating{Op: op, From: from, To: to, Gain: float64(-plan.loadShiftCost(from, to, d) / price)}
		against := plan.objectionTo(op, from, to, d, price)
		if op == Move {
			against = cmp.Or(plan.objectionToTarget(&r, from, to), against)
		}
		found.Objection = string(against)
		if !ok || found.isBetterThan(best) {
			best, ok = found, true
		}
	}
	for k, n := range r.Replicas {
		delta := plan.newLoadDelta(&r, &o, cluster.replicaShare(&r, k))
		for _, to := range plan.hotAndColdNodes {
			if plan.isEligibleTarget(&r, n, to) {
				consider(Move, n, to, &delta, plan.movePrice(&r))
			}
		}
		if k > 0 && plan.mayLead(&r, n) {
			t := plan.newTransferCandidate(0, n, &o)
			consider(Lead, t.from, t.to, &t.delta, plan.leaderTransferPrice())
		}
	}
	return best, ok
}

// assessment returns a copy of p with only the fields that an Assessment needs. It omits the
// regions.
func (p *plan) assessment() *Assessment {
	return &Assessment{plan{
		now: p.now, objective: p.objective, nodes: p.nodes, hotAndColdNodes: p.hotAndColdNodes,
		cluster: &Cluster{Nodes: p.cluster.Nodes, WriteWeight: p.cluster.WriteWeight, LeadWeight: p.cluster.LeadWeight},
		limits:  p.limits, constraints: p.constraints, problems: p.problems, idle: p.idle, overloads: p.overloads,
	}}
}
