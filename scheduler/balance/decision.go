package balance

import "slices"

// The values of Decision.Op.
const (
	// Move moves a replica from node From to node To. A leader replica remains the leader.
	Move = "move"
	// Lead transfers the region's leadership from node From to node To.
	Lead = "lead"
	// Add replaces the replica on the lost node From by copying the leader's replica to node To.
	Add = "add"
	// Split is advice to split the region, because its load is too high for any node. From and To
	// are both the region's busiest node. Callers must include outstanding split advice in
	// Cluster.Pending.
	Split = "split"
)

// The values of Decision.Policy.
const (
	// PolicyBalance spreads load, leaders and data evenly over the nodes.
	PolicyBalance = ""
	// PolicyRelief moves replicas away from nodes whose disks are nearly full.
	PolicyRelief = "relief"
	// PolicyRules corrects violated placement rules, failure domains and reservations.
	PolicyRules = "rules"
	// PolicySplit advises splitting regions whose load is too high for any node.
	PolicySplit = "split"
)

// Decision is a change of a region, with its reason.
type Decision struct {
	Policy   string
	Op       string
	Region   int
	From, To int
	// Why is the human-readable reason.
	Why string
	// Before and After are the expected node utilisation before and after the change. They are set
	// only in decisions that a plan has produced.
	Before, After ExpectedUtilisation
	// Others lists the best alternatives that the plan rejected.
	Others []Alternative
}

// ExpectedUtilisation describes the expected utilisation of the nodes.
type ExpectedUtilisation struct {
	// From and To are the utilisation of the source and target nodes over the next two hours, and
	// Mean is the cluster average. 1 means fully used.
	From, To, Mean float64
	// Spread is the coefficient of variation of the nodes' utilisation. 0 is even.
	Spread float64
}

// Alternative is a change that the plan considered but rejected in favour of a Decision.
type Alternative struct {
	Op       string
	Region   int
	From, To int
	// Worth is the score of the alternative, relative to the chosen decision. It is at most 1.
	Worth float64
}

// applyTo returns a copy of r with the decision applied.
func (d Decision) applyTo(r Region) Region {
	r.Replicas = slices.Clone(r.Replicas)
	switch d.Op {
	case Move:
		if i := slices.Index(r.Replicas, d.From); i >= 0 {
			r.Replicas[i] = d.To
		}
	case Add:
		r.Replicas = append(r.Replicas, d.To)
	case Lead:
		if i := slices.Index(r.Replicas, d.To); i > 0 {
			r.Replicas[0], r.Replicas[i] = r.Replicas[i], r.Replicas[0]
		}
	}
	return r
}

// copySourceAndTarget returns the source and the target node of the decision's copy, or nil if it
// copies no data.
func (d Decision) copySourceAndTarget(r *Region) []int {
	switch {
	case d.Op == Move:
		return []int{d.From, d.To}
	case d.Op == Add && len(r.Replicas) > 0:
		return []int{r.Replicas[0], d.To}
	}
	return nil
}
