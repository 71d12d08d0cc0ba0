package balance

import (
	"fmt"
	"math"
	"slices"
)

// heavy is a replica that is too much for any node.
type heavy struct {
	node int
	// load is what the replica is expected to load its node with in the next two hours.
	load float32
}

// noteHeavy notes the replica of a region if it is expected to be too much for any node. l is the
// load of the replica. Of a region, only the replica with the most load is noted.
func (p *plan) noteHeavy(r *Region, node int, l *vector) {
	if !p.cluster.Splits || p.cluster.IgnoreLoad || soon(l) <= tooHeavy*p.largest {
		return
	}
	p.nodes[node].heavy++
	if soon(l) > p.heavy[r].load {
		p.heavy[r] = heavy{node: node, load: soon(l)}
	}
}

// adviseSplits names the regions that are too much for any node. They don't move because of their
// load from then on. If alone is true, it leaves out regions that share a node with another such
// region, so that they can part.
func (p *plan) adviseSplits(alone bool) {
	if len(p.heavy) == 0 {
		return
	}
	shared := func(node int) bool { return p.nodes[node].heavy > 1 }
	stands := map[int]bool{}
	for _, d := range p.cluster.Pending {
		stands[d.Region] = stands[d.Region] || d.Op == Split
	}
	for i := range p.cluster.Regions {
		h, is := p.heavy[&p.cluster.Regions[i]]
		if !is || p.busy[i] || alone && slices.ContainsFunc(p.cluster.Regions[i].Replicas, shared) {
			continue
		}
		p.busy[i] = true
		if !stands[i] {
			p.decisions = append(p.decisions, h.advice(i, p.largest))
		}
	}
}

func (h *heavy) advice(region int, largest float32) Decision {
	parts := max(2, math.Ceil(float64(h.load/(tooHeavy*largest))))
	return Decision{
		Policy: PolicySplit, Op: Split, Region: region, From: h.node, To: h.node,
		Why: fmt.Sprintf("in the next 2 hours the region alone is expected at %.0f capacity units per second, which is %.0f %% of the largest node. "+
			"Moving it doesn't help: split it into %.0f regions or more", h.load, 100*h.load/largest, parts),
	}
}
