package balance

import (
	"fmt"
	"math"
	"slices"
)

// heavyReplica is a replica whose load is too high for any node.
type heavyReplica struct {
	node int
	// load is the expected load of the replica in the next two hours.
	load float32
}

// recordHeavy records a replica if its expected load l is too high for any node. It keeps only the
// busiest replica of each region.
func (p *plan) recordHeavy(r *Region, node int, l *vector) {
	if !p.cluster.Splits || p.cluster.IgnoreLoad || forecastMean(l) <= splitThreshold*p.maxCapacity {
		return
	}
	p.nodes[node].heavyReplicas++
	if forecastMean(l) > p.heavy[r].load {
		p.heavy[r] = heavyReplica{node: node, load: forecastMean(l)}
	}
}

// adviseSplits advises splitting the regions whose load is too high for any node, and excludes them
// from load balancing. If alone is true, it skips such regions that share a node, so that they can
// still move apart.
func (p *plan) adviseSplits(alone bool) {
	if len(p.heavy) == 0 {
		return
	}
	shared := func(node int) bool { return p.nodes[node].heavyReplicas > 1 }
	advised := map[int]bool{}
	for _, d := range p.cluster.Pending {
		advised[d.Region] = advised[d.Region] || d.Op == Split
	}
	for i := range p.cluster.Regions {
		h, is := p.heavy[&p.cluster.Regions[i]]
		if !is || p.busy[i] || alone && slices.ContainsFunc(p.cluster.Regions[i].Replicas, shared) {
			continue
		}
		p.busy[i] = true
		if !advised[i] {
			p.decisions = append(p.decisions, h.advice(i, p.maxCapacity))
		}
	}
}

func (h *heavyReplica) advice(region int, largest float32) Decision {
	parts := max(2, math.Ceil(float64(h.load/(splitThreshold*largest))))
	return Decision{
		Policy: PolicySplit, Op: Split, Region: region, From: h.node, To: h.node,
		Why: fmt.Sprintf("in the next 2 hours the region alone is expected at %.0f capacity units per second, which is %.0f %% of the largest node. "+
			"Moving it doesn't help: split it into %.0f regions or more", h.load, 100*h.load/largest, parts),
	}
}
