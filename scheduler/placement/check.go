package placement

import "slices"

// Change is a change of a region. Add, Move and Lead return one.
type Change struct {
	from, to int
	leads    bool
}

const none = -1

// Add returns the change that adds a replica on a node. The first replica of a region leads.
func Add(to int) Change { return Change{from: none, to: to} }

// Move returns the change that moves a replica to another node. A leader replica remains the
// leader.
func Move(from, to int) Change { return Change{from: from, to: to} }

// Lead returns the change that lets a node lead.
func Lead(to int) Change { return Change{from: none, to: to, leads: true} }

// appendResult appends the replicas of a region after the change to a list.
func (ch Change) appendResult(list, replicas []int) []int {
	list = append(list, replicas...)
	i := slices.Index(list, ch.from)
	if ch.leads {
		i = slices.Index(list, ch.to)
	}
	if i < 0 {
		i, list = len(list), append(list, ch.to)
	}
	if list[i] = ch.to; ch.leads {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

// Effect is the effect of a change on the constraints of a region.
type Effect struct {
	// Violates has the constraints that the change violates, or violates by more replicas than
	// before. A change without any is always allowed.
	Violates Constraints
	// Corrects has the constraints that fewer replicas violate afterwards.
	Corrects Constraints
}

// Allowed reports whether metasrv may make the change when it is optional. It may violate only
// failure domains, and only to fix a more important constraint.
func (v Effect) Allowed() bool {
	return v.Violates == 0 || v.Violates&^Domains == 0 && v.Corrects > v.Violates
}

// record marks a constraint as violated or corrected, by the numbers of replicas that violate it
// before and after a change.
func (v *Effect) record(c Constraints, before, after int) {
	switch {
	case after > before:
		v.Violates |= c
	case after < before:
		v.Corrects |= c
	}
}

// Check says whether a node may get or lead a replica of a region.
//
// Each rule is checked separately. So changes without violations can't move a region for ever
// between rules that contradict each other.
func (c *Cluster) Check(r *Region, ch Change) (v Effect) {
	var buf [8]int
	after := ch.appendResult(buf[:0], r.Replicas)
	to := &c.Nodes[ch.to]
	if to.Draining {
		v.Violates |= NoDrain
	}
	for _, i := range r.Rules {
		rule := &c.rules[i]
		if rule.Leaders {
			v.record(LeaderRules, rule.misplaced(r.Replicas), rule.misplaced(after))
		} else if !ch.leads {
			v.record(LabelRules, rule.misplaced(r.Replicas), rule.misplaced(after))
			v.record(SpreadRules, c.spreadViolations(r, i, r.Replicas), c.spreadViolations(r, i, after))
		}
	}
	if ch.leads {
		return v
	}
	if c.forbiddingRule(r.Rules, ch.to) >= 0 {
		v.Violates |= LabelRules // also if the replica leaves another forbidden node
	}
	for k, l := range c.domains {
		before, then := len(r.Replicas)-l.distinct(r.Replicas), len(after)-l.distinct(after)
		if v.record(domainConstraints[k], before, then); then < before {
			break // another zone is worth more than racks, and another rack more than hosts
		}
	}
	v.Violates |= to.checkDisk(r.Size) | to.checkThroughput(r)
	if ch.from != none {
		from := &c.Nodes[ch.from]
		if !from.knowsCapacityFor(r.Reserved) {
			v.Violates &^= KnownCapacity
		}
		if from.overbookedBy(r.Reserved) {
			v.Corrects |= Reservations
		}
	}
	return v
}

func (n *Node) checkDisk(size float64) Constraints {
	above := func(part float64) bool {
		return n.Disk > 0 && (n.DiskUsed >= part*n.Disk || n.DiskUsed+size > part*n.Disk)
	}
	switch {
	case above(Full):
		return DiskSpace | DiskHeadroom
	case above(NearlyFull):
		return DiskHeadroom
	}
	return 0
}

// checkThroughput checks the capacity of a node only if the node or the region has a reservation.
// Otherwise the load is a matter of balance.
func (n *Node) checkThroughput(r *Region) Constraints {
	need := r.Reserved.Max(r.Load)
	exceeds := func(capacity, reserved, used, need float64) bool {
		return capacity > 0 && reserved > 0 && need > 0 && used+need > capacity
	}
	switch {
	case exceeds(n.Capacity.RCUs, n.Reserved.RCUs+r.Reserved.RCUs, n.Used.RCUs, need.RCUs),
		exceeds(n.Capacity.WCUs, n.Reserved.WCUs+r.Reserved.WCUs, n.Used.WCUs, need.WCUs):
		return Reservations
	case !n.knowsCapacityFor(r.Reserved):
		return KnownCapacity
	}
	return 0
}

// misplaced returns how many replicas are on nodes without the labels that the rule asks for.
func (r *rule) misplaced(replicas []int) (count int) {
	if r.Leaders {
		replicas = replicas[:min(1, len(replicas))]
	}
	for _, n := range replicas {
		if !r.fit[n] {
			count++
		}
	}
	return count
}

// spreadViolations returns how many replicas share the value of the label over which a rule spreads
// them. A replica counts only if there is another value for it.
func (c *Cluster) spreadViolations(r *Region, rule int, replicas []int) int {
	spread := c.rules[rule].spread
	if spread == nil {
		return 0
	}
	distinct := spread.distinct(replicas)
	if distinct == len(replicas) {
		return 0
	}
	return max(0, min(len(replicas), c.spreadOptionsOf(r.Rules).values[rule])-distinct)
}
