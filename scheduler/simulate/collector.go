package simulate

import (
	"math"
	"slices"

	"github.com/metasrv/metasrv/scheduler/balance"
)

// statsCollector collects the measurements of each step for the stats.
type statsCollector struct {
	Stats

	// cv and peak hold, per step, the coefficient of variation and the maximum of the nodes'
	// utilisation.
	cv, peak    []float64
	utilisation [][]float32
	// leftAt records when a replica or a leadership last moved away from a node, to detect moves
	// back.
	leftAt map[replicaLocation]int64
}

// replicaLocation identifies a region's replica, or its leadership, on one node.
type replicaLocation struct {
	region, node int
	leader       bool
}

func newStatsCollector() statsCollector { return statsCollector{leftAt: map[replicaLocation]int64{}} }

// recordStep records the utilisation of the nodes in one step.
func (g *statsCollector) recordStep(nodes []balance.Node) {
	live := make([]float64, 0, len(nodes))
	row := make([]float32, len(nodes))
	for i, n := range nodes {
		row[i] = float32(math.NaN())
		if n.Live {
			live = append(live, n.Utilisation)
			row[i] = float32(n.Utilisation)
			g.Overload += max(0, n.Utilisation-1)
		}
	}
	g.utilisation = append(g.utilisation, row)
	g.cv = append(g.cv, coefficientOfVariation(live))
	g.peak = append(g.peak, slices.Max(live))
}

// coefficientOfVariation returns the standard deviation of values divided by their mean.
func coefficientOfVariation(values []float64) float64 {
	average, squares := mean(values), 0.0
	if average == 0 {
		return 0
	}
	for _, v := range values {
		squares += (v - average) * (v - average)
	}
	return math.Sqrt(squares/float64(len(values))) / average
}

// countDecision counts a decision that is about to be executed.
func (g *statsCollector) countDecision(at int64, r *balance.Region, d balance.Decision) {
	back := r.Replicas[0] == d.From && g.reversesRecentMove(at, d, true)
	if d.Op == balance.Move {
		g.Moves++
		g.GB += r.MB / 1024
		if left, was := g.leftAt[replicaLocation{region: d.Region, node: d.To}]; was && at-left < oneDay {
			g.Undone++
		}
		back = g.reversesRecentMove(at, d, false) || back
	} else {
		g.Leads++
	}
	if back {
		g.Returns++
	}
}

// reversesRecentMove reports whether d reverses a move made within the last hour. It checks the
// region's leadership if leader is set, and its replica otherwise. It also records the departure
// from d.From.
func (g *statsCollector) reversesRecentMove(at int64, d balance.Decision, leader bool) bool {
	left, was := g.leftAt[replicaLocation{d.Region, d.To, leader}]
	g.leftAt[replicaLocation{d.Region, d.From, leader}] = at
	return was && at-left <= hour
}
