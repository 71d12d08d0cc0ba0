package balance

import "slices"

// The kinds of decisions.
const (
	// Move moves the replica on From to To. A leader replica remains the leader.
	Move = "move"
	// Lead makes the replica on To the leader, in place of the one on From.
	Lead = "lead"
	// Add copies a replica from the leader to To, in place of the one on the lost node From.
	Add = "add"
	// Split is advice to split the region, because its load is too high for any node. From and To
	// both name the region's busiest node. Callers list open advice in Cluster.Pending.
	Split = "split"
)

// The policies behind decisions.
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
	// Before and After are the expected utilisation of the nodes without the change, and with it.
	// Only decisions of Plan have them.
	Before, After Use
	// Others has the best alternatives that the plan rejected.
	Others []Alternative
}

// Use describes the expected utilisation of the nodes.
type Use struct {
	// From, To and Mean are the utilisation of the decision's nodes and of all nodes, in the next
	// two hours. 1 means fully used.
	From, To, Mean float64
	// Spread is the coefficient of variation of the nodes' utilisation. 0 is even.
	Spread float64
}

// Alternative is a change that was compared with a decision.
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

// copyNodes returns the source and the target node of the decision's copy, or nil if it copies no
// data.
func (d Decision) copyNodes(r *Region) []int {
	switch {
	case d.Op == Move:
		return []int{d.From, d.To}
	case d.Op == Add && len(r.Replicas) > 0:
		return []int{r.Replicas[0], d.To}
	}
	return nil
}
