package placement

import "slices"

// Change is a proposed change to a region's placement. Create it with AddReplica, MoveReplica or
// TransferLeader.
type Change struct {
	from, to         int
	isLeaderTransfer bool
}

const noNode = -1

// AddReplica returns the Change that adds a replica on the given node. A region's first replica
// becomes its leader.
func AddReplica(to int) Change { return Change{from: noNode, to: to} }

// MoveReplica returns the change that moves a replica to another node. A leader replica remains the
// leader.
func MoveReplica(from, to int) Change { return Change{from: from, to: to} }

// TransferLeader returns the Change that transfers the region's leadership to the given node.
func TransferLeader(to int) Change { return Change{from: noNode, to: to, isLeaderTransfer: true} }

// appendChangedReplicas returns the replica list that results from applying ch to replicas. It
// builds the result in list, which must be empty.
func (ch Change) appendChangedReplicas(list, replicas []int) []int {
	list = append(list, replicas...)
	i := slices.Index(list, ch.from)
	if ch.isLeaderTransfer {
		i = slices.Index(list, ch.to)
	}
	if i < 0 {
		i, list = len(list), append(list, ch.to)
	}
	if list[i] = ch.to; ch.isLeaderTransfer {
		list[0], list[i] = list[i], list[0]
	}
	return list
}

// ChangeEffect lists the constraints that a Change would violate or fix.
type ChangeEffect struct {
	// Violates is the set of constraints that the change newly violates or makes worse. If it is
	// empty, the change is always allowed.
	Violates Constraints
	// Corrects is the set of constraints whose violations the change reduces.
	Corrects Constraints
}

// Allowed reports whether the effect is acceptable for an optional change, such as load balancing.
// The change may violate only failure domains, and only to fix a more important constraint.
func (v ChangeEffect) Allowed() bool {
	return v.Violates == 0 || v.Violates&^FailureDomains == 0 && v.Corrects > v.Violates
}

// record adds c to Violates if the number of violating replicas rises, and to Corrects if it falls.
func (v *ChangeEffect) record(c Constraints, before, after int) {
	switch {
	case after > before:
		v.Violates |= c
	case after < before:
		v.Corrects |= c
	}
}

// Check returns the constraints that applying ch to r would violate or fix.
//
// Each rule is checked separately, so fixing one rule can't offset breaking another. This keeps
// contradictory rules from moving a region back and forth.
func (c *Cluster) Check(r *Region, ch Change) (v ChangeEffect) {
	var buf [8]int
	after := ch.appendChangedReplicas(buf[:0], r.Replicas)
	to := &c.Nodes[ch.to]
	if to.Draining {
		v.Violates |= NotDraining
	}
	if !to.supports(r) {
		v.Violates |= Abilities
	}
	for _, i := range r.Rules {
		rule := &c.rules[i]
		if rule.Leaders {
			v.record(LeaderRules, rule.countMisplaced(r.Replicas), rule.countMisplaced(after))
		} else if !ch.isLeaderTransfer {
			v.record(LabelRules, rule.countMisplaced(r.Replicas), rule.countMisplaced(after))
			v.record(SpreadRules, c.spreadViolations(r, i, r.Replicas), c.spreadViolations(r, i, after))
		}
	}
	if ch.isLeaderTransfer {
		return v
	}
	if c.forbiddingRule(r.Rules, ch.to) >= 0 {
		v.Violates |= LabelRules // even if the source node is forbidden too
	}
	for k, l := range c.domains {
		before, then := len(r.Replicas)-l.countDistinct(r.Replicas), len(after)-l.countDistinct(after)
		if v.record(domainConstraints[k], before, then); then < before {
			break // a gain at this level outweighs any loss at the smaller levels
		}
	}
	v.Violates |= to.checkDisk(r.Size) | to.checkThroughput(r)
	if ch.from != noNode {
		from := &c.Nodes[ch.from]
		if !from.hasKnownCapacityFor(r.Reserved) {
			v.Violates &^= KnownCapacity
		}
		if from.isOverbookedFor(r.Reserved) {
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
	case above(DiskFullRatio):
		return DiskSpace | DiskHeadroom
	case above(DiskNearlyFullRatio):
		return DiskHeadroom
	}
	return 0
}

// checkThroughput returns the capacity constraints that a replica of r would violate on n. They
// apply only if n or r has a reservation; other overload is left to load balancing.
func (n *Node) checkThroughput(r *Region) Constraints {
	need := r.Reserved.Max(r.Load)
	exceeds := func(capacity, reserved, used, need float64) bool {
		return capacity > 0 && reserved > 0 && need > 0 && used+need > capacity
	}
	switch {
	case exceeds(n.Capacity.RCUs, n.Reserved.RCUs+r.Reserved.RCUs, n.Used.RCUs, need.RCUs),
		exceeds(n.Capacity.WCUs, n.Reserved.WCUs+r.Reserved.WCUs, n.Used.WCUs, need.WCUs):
		return Reservations
	case !n.hasKnownCapacityFor(r.Reserved):
		return KnownCapacity
	}
	return 0
}

// countMisplaced counts the replicas on nodes whose labels don't match r. For a leader rule, it
// checks only the leader.
func (r *compiledRule) countMisplaced(replicas []int) (count int) {
	if r.Leaders {
		replicas = replicas[:min(1, len(replicas))]
	}
	for _, n := range replicas {
		if !r.nodeMatches[n] {
			count++
		}
	}
	return count
}

// spreadViolations counts the replicas that share their value of the rule's Spread label with
// another replica, but could move to a node with an unused value.
func (c *Cluster) spreadViolations(r *Region, rule int, replicas []int) int {
	spread := c.rules[rule].spread
	if spread == nil {
		return 0
	}
	distinct := spread.countDistinct(replicas)
	if distinct == len(replicas) {
		return 0
	}
	return max(0, min(len(replicas), c.usableDomainsFor(r).spreadValues[rule])-distinct)
}
