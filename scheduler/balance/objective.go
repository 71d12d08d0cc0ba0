package balance

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv/scheduler/load"
)

// objective is the cost function that a plan minimises: the squared utilisation of each node, times
// its capacity. The gain of a change then depends on its two nodes alone, whatever the load of the
// nodes that the replica may not use.
type objective struct {
	// evenUtilisation is the utilisation of each node if the load were even.
	evenUtilisation loadVector
	// weight is the factor for each element of a vector.
	weight loadVector
	// meanReplicas, meanMB and meanLoad describe a typical node.
	meanReplicas, meanMB, meanLoad float32
	// highestPeak is the highest utilisation that any node would have had in the past.
	highestPeak float32
	// largeBurst is the rise of a replica's load that counts in full at burstPoint.
	largeBurst float32
	// largeSwing is the change of a region's load from which it matters whether the change lasts.
	largeSwing load.Load
}

// initObjective scales the objective function and the prices to a typical node. Nodes count by
// their load, so that an idle tier doesn't change how the others are balanced.
func (p *plan) initObjective() {
	var capacity, total, level, typicalCapacity float32
	for i := range p.nodes {
		n := &p.nodes[i]
		if !n.live {
			continue
		}
		for k, l := range &n.load {
			p.evenUtilisation[k] += l
		}
		used := max(mean(n.load[:load.Points])/n.capacity, negligibleUtilisation)
		capacity += n.capacity
		total += used
		level += used * used
		typicalCapacity += used * n.capacity
		p.meanReplicas += used * n.replicas
		p.meanMB += used * n.mb
	}
	if p.idle = true; capacity == 0 {
		p.meanReplicas, p.meanMB = 1, 1
		return
	}
	p.meanReplicas, p.meanMB = max(1, p.meanReplicas/total), max(1, p.meanMB/total)
	for k := range p.evenUtilisation {
		p.evenUtilisation[k] /= capacity
	}
	level, typicalCapacity = level/total, typicalCapacity/total
	p.meanLoad = level * typicalCapacity
	p.setWeights(level, typicalCapacity)
	for i := range p.nodes {
		n := &p.nodes[i]
		n.updateDeviation(&p.evenUtilisation)
		if n.live {
			// An overload of a small node is as bad as one of a large node.
			n.overloadWeight = overloadWeight * typicalCapacity / n.capacity / n.capacity
			p.highestPeak, p.idle = max(p.highestPeak, slices.Max(n.past[:])/n.capacity), p.idle && p.isIdle(i)
		}
	}
}

// setWeights makes gains relative to a node with the given utilisation and capacity.
func (o *objective) setWeights(level, capacity float32) {
	average := max(mean(o.evenUtilisation[:load.Points]), negligibleUtilisation)
	for k := range o.weight {
		w, at := float32(1-forecastWeight)/load.Samples, level*o.evenUtilisation[k]/average
		switch {
		case k == burstPoint:
			w, at = burstWeight, level
		case k > burstPoint:
			w, at = tableSpreadWeight, level
		case k >= load.Samples:
			w = forecastWeight / load.ForecastPoints
		}
		at = max(at, lowUtilisation)
		o.weight[k] = w / (at * at * capacity)
	}
}

// loadDelta is the load that a change shifts from one node to another. Negative loads go the other
// way.
type loadDelta struct {
	// share is the part of the region's load that shifts.
	share   load.Load
	history *load.History
	latest  float32
	load    loadVector
	weight  *loadVector
	// weighted is load times weight, and square is the dot product of weighted and load.
	weighted loadVector
	square   float32
	// peak is the largest absolute load.
	peak float32
}

func (p *plan) newLoadDelta(r *Region, o *load.Outlook, share load.Load) loadDelta {
	d := loadDelta{share: share, history: r.History, latest: r.latestLoad(share), weight: &p.weight}
	p.weighLoad(r, o, share, &d.load)
	var largest float32
	for i, x := range &d.load {
		d.weighted[i] = p.weight[i] * x
		if x*x > largest {
			largest = x * x
		}
	}
	d.square, d.peak = dot(&d.weighted, &d.load), float32(math.Sqrt(float64(largest)))
	return d
}

// dot keeps four sums, which the processor computes in parallel.
func dot(a, b *loadVector) float32 {
	var s0, s1, s2, s3 float32
	for i := 0; i <= loadVectorLen-4; i += 4 {
		s0 += a[i] * b[i]
		s1 += a[i+1] * b[i+1]
		s2 += a[i+2] * b[i+2]
		s3 += a[i+3] * b[i+3]
	}
	return s0 + s1 + s2 + s3
}

// cost returns the increase of the objective function when the load is added to n (sign 1) or
// removed from it (sign -1).
func (d *loadDelta) cost(n *node, sign float32) float32 {
	return d.imbalanceCost(n, sign) + d.overloadCost(n, sign, load.Points)
}

func (d *loadDelta) imbalanceCost(n *node, sign float32) float32 {
	return d.square/n.capacity + 2*sign*dot(&d.weighted, &n.deviation)
}

// overloadCost returns the increase of the penalty for overload in the first points of the vector.
func (d *loadDelta) overloadCost(n *node, sign float32, points int) float32 {
	if n.peak+d.peak/n.capacity <= penaltyThreshold {
		return 0
	}
	sum, limit := float32(0), penaltyThreshold*n.capacity
	for i, w := range d.weight[:points] {
		before := n.load[i] - limit
		if before > 0 {
			sum -= w * before * before
		}
		if after := before + sign*d.load[i]; after > 0 {
			sum += w * after * after
		}
	}
	return n.overloadWeight * sum
}
