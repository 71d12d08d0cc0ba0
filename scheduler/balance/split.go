package balance

import (
	"fmt"
	"math"
	"slices"
)

// heavyReplica is a replica whose load is too high for any node.
type heavyReplica struct {
	node int
	// load is the expected load of the replica in the next two hours, or its current load.
	load    float32
	current bool
}

// recordHeavyReplica adds r to p.heavyRegions if the replica load l is too high for any node. Only
// the busiest replica of each region is recorded.
func (p *plan) recordHeavyReplica(r *Region, replica int, l *loadVector) {
	if !p.cluster.Splits || p.cluster.IgnoreLoad {
		return
	}
	h, limit := heavyReplica{node: r.Replicas[replica], load: forecastMean(l)}, splitThreshold*p.maxCapacity
	if h.load <= limit && p.cluster.PromptSplits {
		now := r.History.Current()
		h.load, h.current = now.Write*p.cluster.writeWeight()+now.Read*float32(r.ReadShare(replica)), true
	}
	if h.load <= limit {
		return
	}
	p.nodes[h.node].heavyReplicas++
	if h.load > p.heavyRegions[r].load {
		p.heavyRegions[r] = h
	}
}

// adviseSplits adds split advice for the regions in p.heavyRegions, and excludes them from load
// balancing. If skipColocated is true, it skips heavy regions that share a node, so that load
// balancing can still separate them.
func (p *plan) adviseSplits(skipColocated bool) {
	if len(p.heavyRegions) == 0 {
		return
	}
	shared := func(node int) bool { return p.nodes[node].heavyReplicas > 1 }
	advised := map[int]bool{}
	for _, d := range p.cluster.Pending {
		advised[d.Region] = advised[d.Region] || d.Op == Split
	}
	for i := range p.cluster.Regions {
		h, is := p.heavyRegions[&p.cluster.Regions[i]]
		if !is || p.frozenRegions[i] || skipColocated && slices.ContainsFunc(p.cluster.Regions[i].Replicas, shared) {
			continue
		}
		p.frozenRegions[i] = true
		if !advised[i] {
			p.decisions = append(p.decisions, h.splitAdvice(i, p.maxCapacity))
		}
	}
}

func (h *heavyReplica) splitAdvice(region int, largest float32) Decision {
	parts := max(2, math.Ceil(float64(h.load/(splitThreshold*largest))))
	subject := "in the next 2 hours the region alone is expected"
	if h.current {
		subject = "the region alone is"
	}
	return Decision{
		Policy: PolicySplit, Op: Split, Region: region, From: h.node, To: h.node,
		Why: fmt.Sprintf("%s at %.0f capacity units per second, which is %.0f %% of the largest node. "+
			"Moving it doesn't help: split it into %.0f regions or more", subject, h.load, 100*h.load/largest, parts),
	}
}
