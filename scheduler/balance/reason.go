package balance

import (
	"fmt"
	"math"
	"strings"

	"github.com/metasrv/metasrv/scheduler/load"
)

// withReason returns d with its reason and expected utilisation filled in. Call it before
// addDecision, which changes the node loads.
func (p *plan) withReason(d Decision, l *loadDelta) Decision {
	d = p.withUtilisation(d, l)
	gives, gets, before, after := d.From, d.To, d.Before, d.After
	if forecastMean(&l.load) < 0 { // followers serve the reads, so the new leader loses load
		gives, gets = gets, gives
		before.From, before.To, after.From, after.To = before.To, before.From, after.To, after.From
	}
	var b strings.Builder
	fmt.Fprintf(&b, "in the next 2 hours node %d is expected at %.0f %%, node %d at %.0f %%, the mean at %.0f %%",
		p.nodeID(gives), 100*before.From, p.nodeID(gets), 100*before.To, 100*before.Mean)
	for _, n := range []int{gives, gets} {
		if speed := p.cluster.Nodes[n].capacityFactor(); speed < 1 {
			fmt.Fprintf(&b, "; node %d has only %.0f %% of its capacity", p.nodeID(n), 100*speed)
		}
	}
	fmt.Fprintf(&b, "; this takes %.1f %% from node %d and lowers the spread from %.4f to %.4f; best of %d changes",
		100*(before.From-after.From), p.nodeID(gives), before.Spread, after.Spread, len(p.moves)*(len(p.hotAndColdNodes)-1)+len(p.transfers))
	d.Why = b.String()
	return d
}

// withUtilisation returns d with Before and After set, if both of its nodes are live and have a
// known capacity.
func (p *plan) withUtilisation(d Decision, l *loadDelta) Decision {
	if p.nodes[d.From].live && p.nodes[d.To].live {
		d.Before, d.After = p.utilisationAfter(d, &loadDelta{}), p.utilisationAfter(d, l)
	}
	return d
}

// utilisationAfter returns the expected utilisation after the load l has shifted from d.From to
// d.To.
func (p *plan) utilisationAfter(d Decision, l *loadDelta) ExpectedUtilisation {
	from, to := &p.nodes[d.From], &p.nodes[d.To]
	return ExpectedUtilisation{
		From: float64((forecastMean(&from.load) - forecastMean(&l.load)) / from.capacity), To: float64((forecastMean(&to.load) + forecastMean(&l.load)) / to.capacity),
		Mean: float64(forecastMean(&p.evenUtilisation)), Spread: p.imbalanceAfterShift(l, d.From, d.To),
	}
}

func mean(values []float32) float32 {
	sum := float32(0)
	for _, v := range values {
		sum += v
	}
	return sum / float32(len(values))
}

// imbalanceAfterShift returns the expected coefficient of variation of node utilisation after load
// l has shifted between the given nodes.
func (p *plan) imbalanceAfterShift(l *loadDelta, from, to int) float64 {
	sum, live := 0.0, 0.0
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.live {
			continue
		}
		live++
		change := float32(0)
		switch i {
		case from:
			change = -1 / n.capacity
		case to:
			change = 1 / n.capacity
		}
		for k, w := range p.weight[:load.Points] {
			above := n.deviation[k]
			if change != 0 {
				above += change * l.load[k]
			}
			sum += float64(w * above * above)
		}
	}
	return math.Sqrt(sum / live)
}
