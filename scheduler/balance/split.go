package balance

import (
	"fmt"
	"math"
	"slices"
)

// heavyReplica is a replica whose load is too high for any node that it may use.
type heavyReplica struct {
	node int
	// load is the expected load of the replica in the next two hours, or its current load.
	load    float32
	current bool
	// capacity is the capacity of the largest node that is left for the replica.
	capacity float32
}

// recordHeavyReplica adds r to p.heavyRegions if the replica load l is too high for any node. Only
// the busiest replica of each region is recorded.
func (p *plan) recordHeavyReplica(r *Region, replica int, l *loadVector) {
	h := heavyReplica{node: r.Replicas[replica], load: forecastMean(l)}
	if !p.cluster.Splits || p.cluster.IgnoreLoad || !p.nodes[h.node].live {
		return
	}
	highest := h.load
	if p.cluster.PromptSplits {
		highest = max(highest, p.cluster.currentLoadOn(r, h.node))
	}
	if highest <= splitThreshold*p.nodes[h.node].capacity {
		return
	}
	if h.capacity = p.usableCapacity(r, h.node); highest <= splitThreshold*h.capacity {
		return
	}
	if h.load <= splitThreshold*h.capacity {
		h.load, h.current = highest, true
	}
	p.nodes[h.node].heavyReplicas++
	if h.load > p.heavyRegions[r].load {
		p.heavyRegions[r] = h
	}
}

// usableCapacity returns the capacity of the largest node that is left for r's replica on the given
// node. If k replicas are too busy for that node, they need k larger nodes. If no part of the
// replica could leave, a split wouldn't help the node, and the largest node of the cluster counts.
func (p *plan) usableCapacity(r *Region, node int) float32 {
	own := p.nodes[node].capacity
	rivals := slices.DeleteFunc(slices.Clone(r.Replicas), func(n int) bool {
		return p.cluster.currentLoadOn(r, n) < min(splitThreshold*own, p.cluster.currentLoadOn(r, node))
	})
	mayUse := func(from, to int) bool {
		if slices.Contains(r.Replicas, to) { // a leader transfer exchanges the loads
			return !slices.Contains(rivals, to) && (from != r.Replicas[0] || p.mayLead(r, to))
		}
		return p.nodes[to].live && p.checkMove(r, from, to).Violates == 0
	}
	var shared []float32
	largest := float32(0)
	for to := range p.nodes {
		if mayUse(node, to) {
			largest = max(largest, p.nodes[to].capacity)
		}
		if slices.ContainsFunc(rivals, func(from int) bool { return from == to || mayUse(from, to) }) {
			shared = append(shared, p.nodes[to].capacity)
		}
	}
	if largest == 0 || p.needsRepair(r) {
		return p.maxCapacity
	}
	slices.Sort(shared)
	return max(own, min(largest, shared[len(shared)-len(rivals)]))
}

// adviseSplits adds split advice for the regions in p.heavyRegions, and excludes them from load
// balancing. If skipColocated is true, it skips heavy regions that share a node, so that load
// balancing can still separate them.
func (p *plan) adviseSplits(skipColocated bool) {
	if len(p.heavyRegions) == 0 {
		return
	}
	shared := func(node int) bool { return p.nodes[node].heavyReplicas > 1 }
	for i := range p.cluster.Regions {
		h, is := p.heavyRegions[&p.cluster.Regions[i]]
		if !is || skipColocated && slices.ContainsFunc(p.cluster.Regions[i].Replicas, shared) {
			continue
		}
		p.addSplit(h.splitAdvice(i, p.maxCapacity))
	}
}

// addSplit adds the split d, unless its region is frozen or has open advice. It freezes the region.
func (p *plan) addSplit(d Decision) {
	if !p.cluster.Splits || p.frozenRegions[d.Region] {
		return
	}
	p.frozenRegions[d.Region] = true
	if !slices.ContainsFunc(p.cluster.Pending, func(open Decision) bool { return open.Op == Split && open.Region == d.Region }) {
		p.decisions = append(p.decisions, d)
	}
}

// packingSplit returns the split of a replica that fits on no node beside that node's other load.
func (p *plan) packingSplit(node int, b busyReplica) Decision {
	return Decision{
		Policy: PolicySplit, Op: Split, Region: b.region, From: node, To: node,
		Why: fmt.Sprintf("node %d stays at %.0f %%, of which the region takes %.0f %%, and other nodes have room only for a part of the region",
			p.nodeID(node), 100*p.cluster.Nodes[node].Utilisation, 100*b.load/p.nodes[node].capacity),
	}
}

func (h *heavyReplica) splitAdvice(region int, largest float32) Decision {
	parts := max(2, math.Ceil(float64(h.load/(splitThreshold*h.capacity))))
	node := "the largest node"
	if h.capacity < largest {
		node += " that is left for one of its replicas"
	}
	subject := "in the next 2 hours the region alone is expected"
	if h.current {
		subject = "the region alone is"
	}
	return Decision{
		Policy: PolicySplit, Op: Split, Region: region, From: h.node, To: h.node,
		Why: fmt.Sprintf("%s at %.0f capacity units per second, which is %.0f %% of %s. "+
			"Moving it doesn't help: split it into %.0f regions or more", subject, h.load, 100*h.load/h.capacity, node, parts),
	}
}
