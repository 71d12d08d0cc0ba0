package balance

import (
	"cmp"
	"fmt"
	"math"

	"github.com/metasrv/metasrv/scheduler/load"
)

// withReason returns d with its reason and expected utilisation filled in. Call it before
// addDecision, which changes the node loads.
func (p *plan) withReason(d Decision, l *loadDelta) Decision {
	d = p.withUtilisation(d, l)
	d.Why = cmp.Or(p.presentReason(d), p.futureReason(d, l))
	return d
}

// presentReason describes how d evens out the measured utilisation, or returns "" if it doesn't.
func (p *plan) presentReason(d Decision) string {
	type change struct {
		node          int
		before, after float64
	}
	inPercent := func(node int, shift float64) change {
		now := p.cluster.Nodes[node].Measured()
		return change{node, math.Round(100 * now), math.Round(100 * max(0, now+shift))}
	}
	gives, gets := inPercent(d.From, d.After.From-d.Before.From), inPercent(d.To, d.After.To-d.Before.To)
	if d.After.From > d.Before.From { // followers serve the reads, so the new leader loses load
		gives, gets = gets, gives
	}
	if gets.after >= gives.before || d.After.From == d.Before.From {
		return ""
	}
	effect := fmt.Sprintf("brings them to %.0f %% and %.0f %%", gives.after, gets.after)
	if gives.after == gives.before {
		effect = "is a small step towards even load"
	}
	return fmt.Sprintf("%s is at %.0f %% and %s at %.0f %%, and this %s", p.nodeName(gives.node), gives.before, p.nodeName(gets.node), gets.before, effect)
}

// futureReason names the largest gain of a change that doesn't help at the moment.
func (p *plan) futureReason(d Decision, l *loadDelta) string {
	from, to := &p.nodes[d.From], &p.nodes[d.To]
	bursts, tables := l.gainIn(from, to, burstPoint, burstPoint+1), l.gainIn(from, to, burstPoint+1, loadVectorLen)
	times := -p.loadShiftCost(d.From, d.To, l) - bursts - tables
	gives, gets := p.nodeName(d.From), p.nodeName(d.To)
	if mean(l.load[:load.Points]) < 0 {
		gives, gets = gets, gives
	}
	switch max(times, bursts, tables) {
	case times:
		return fmt.Sprintf("when this region is busy, %s is expected to have more room for its load than %s", gets, gives)
	case bursts:
		return fmt.Sprintf("%s needs room for bursts of load more than %s does", gives, gets)
	}
	return fmt.Sprintf("this spreads the tables more evenly over %s and %s, because a table often becomes busy as a whole", gives, gets)
}

// nodeName names a node in a reason.
func (p *plan) nodeName(node int) string {
	if speed := p.cluster.Nodes[node].capacityFactor(); speed < 1 {
		return fmt.Sprintf("the slow node %d", p.nodeID(node))
	}
	return fmt.Sprintf("node %d", p.nodeID(node))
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

// imbalanceAfterShift returns the coefficient of variation of the forecast utilisation after load l
// has shifted between the given nodes.
func (p *plan) imbalanceAfterShift(l *loadDelta, from, to int) float64 {
	var squares, live float32
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.live {
			continue
		}
		above := forecastMean(&n.deviation)
		switch i {
		case from:
			above -= forecastMean(&l.load) / n.capacity
		case to:
			above += forecastMean(&l.load) / n.capacity
		}
		live++
		squares += above * above
	}
	return math.Sqrt(float64(squares/live)) / float64(max(forecastMean(&p.evenUtilisation), negligibleUtilisation))
}
