package balance

import "slices"

// shedding is a dry run that moves load off an overloaded node, regardless of prices. It works on
// the current load, and doesn't change the plan.
type shedding struct {
	plan *plan
	node *overloadedNode
	// levels has the utilisation of each node after the changes so far.
	levels []float32
	// scale corrects the loads of the replicas, so that they add up to the node's utilisation.
	scale float32
	// changed has the regions that have been changed, and relief is what the node has lost by that.
	changed map[int]bool
	relief  float32
}

func (p *plan) newShedding(n *overloadedNode) *shedding {
	s := &shedding{plan: p, node: n, levels: make([]float32, len(p.nodes)), scale: 1, changed: map[int]bool{}}
	for i := range p.nodes {
		s.levels[i] = float32(p.cluster.Nodes[i].Utilisation)
		if other := &p.nodes[i]; other.live && i != n.index {
			s.levels[i] = max(s.levels[i], forecastMean(&other.load)/other.capacity)
		}
	}
	if n.load > 0 {
		s.scale = min(max(s.levels[n.index]*p.nodes[n.index].capacity/n.load, 1), maxLoadScale)
	}
	return s
}

// currentLoadOn returns the current load of r's replica on the given node, or 0 if there is none.
func (c *Cluster) currentLoadOn(r *Region, node int) float32 {
	replica := slices.Index(r.Replicas, node)
	if replica < 0 {
		return 0
	}
	now := r.History.Current()
	return now.Write*c.writeWeight() + now.Read*float32(r.ReadShare(replica))
}

// loadRemovedBy returns the load that d takes off the overloaded node.
func (s *shedding) loadRemovedBy(d Decision) float32 {
	c := s.plan.cluster
	later := d.applyTo(c.Regions[d.Region])
	return s.scale * (c.currentLoadOn(&c.Regions[d.Region], s.node.index) - c.currentLoadOn(&later, s.node.index))
}

func (s *shedding) remove(region int, load float32) {
	part := load / s.plan.nodes[s.node.index].capacity
	s.levels[s.node.index] -= part
	s.relief += part
	s.changed[region] = true
}

// applyPlanned applies the pending and new changes that unload the node, and returns them.
func (s *shedding) applyPlanned() (planned []Decision) {
	for _, d := range slices.Concat(s.plan.cluster.Pending, s.plan.decisions) {
		if load := s.loadRemovedBy(d); load > 0 {
			s.remove(d.Region, load)
			planned = append(planned, d)
		}
	}
	return planned
}

// changeTowards returns the allowed move or leader transfer that shifts load from b to the given
// node, and that load. The load is 0 if there is no such change.
func (s *shedding) changeTowards(b busyReplica, to int) (Decision, float32) {
	p, r := s.plan, &s.plan.cluster.Regions[b.region]
	d := Decision{Op: Move, Region: b.region, From: s.node.index, To: to}
	switch other := slices.Index(r.Replicas, to); {
	case !p.nodes[to].live || other == b.replica:
	case other < 0:
		if p.mayMoveTo(r, d.From, to) {
			return d, s.scale * b.load
		}
	case other == 0 || b.replica == 0:
		d.Op, d.From, d.To = Lead, r.Replicas[0], r.Replicas[max(other, b.replica)]
		if p.mayLead(r, d.To) {
			return d, max(0, s.loadRemovedBy(d))
		}
	}
	return d, 0
}

// blocker returns what keeps the plan from making the change d of b.
func (s *shedding) blocker(b busyReplica, d Decision) OverloadCause {
	switch p, r := s.plan, &s.plan.cluster.Regions[b.region]; {
	case r.Fixed || p.needsRepair(r):
		return RegionFixed
	case p.frozenRegions[b.region], d.Op == Move && p.inMoveCooldown(r, b.replica), d.Op == Lead && p.inLeaderCooldown(r, d.To):
		return ChangeInCooldown
	case d.Op == Move && !p.isBelowCopyLimit(d.From, d.To):
		return ChangeThrottled
	}
	return ChangeNotChosen
}

// shed applies the changes with the given blocker that overload no other node, the busiest replica
// first. It returns the first of them.
func (s *shedding) shed(blocker OverloadCause) (first Decision) {
	for _, b := range s.node.replicas {
		if _, heavy := s.plan.heavyRegions[&s.plan.cluster.Regions[b.region]]; heavy || s.changed[b.region] {
			continue
		}
		var best Decision
		target, moved := -1, float32(0)
		lowest := min(OverloadedUtilisation, s.levels[s.node.index]-minRelief)
		for to, level := range s.levels {
			if level >= lowest {
				continue
			}
			d, load := s.changeTowards(b, to)
			if level += load / s.plan.nodes[to].capacity; load > 0 && level < lowest && s.blocker(b, d) == blocker {
				best, target, moved, lowest = d, to, load, level
			}
		}
		if target < 0 {
			continue
		}
		s.levels[target] = lowest
		s.remove(b.region, moved)
		if first.Op == "" {
			first = best
		}
	}
	return first
}

// replicaToSplit returns the busiest replica of which only a part fits on another node. Regions
// whose split was refused come last.
func (s *shedding) replicaToSplit() (best busyReplica, found bool) {
	for _, b := range s.node.replicas {
		if s.changed[b.region] || b.load < minRelief*s.plan.nodes[s.node.index].capacity || !s.hasRoomForParts(b) {
			continue
		}
		if !s.plan.cluster.Regions[b.region].SplitRefused {
			return b, true
		}
		if !found {
			best, found = b, true
		}
	}
	return best, found
}

// hasRoomForParts reports whether a node that can take load from b is below splitThreshold.
func (s *shedding) hasRoomForParts(b busyReplica) bool {
	for to, level := range s.levels {
		if level >= splitThreshold {
			continue
		}
		if _, load := s.changeTowards(b, to); load > 0 {
			return true
		}
	}
	return false
}
