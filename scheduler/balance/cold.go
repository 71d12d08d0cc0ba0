package balance

import (
	"cmp"
	"fmt"
	"slices"
)

// balanceDisks evens out disk usage by moving cold replicas, which have too little load for load
// balancing to move them. It skips nodes that already have a copy in progress.
func (p *plan) balanceDisks() {
	var known []int
	for i := range p.nodes {
		if p.cluster.Nodes[i].Live && p.nodes[i].disk.size > 0 {
			known = append(known, i)
		}
	}
	if classes := p.classify(known); len(classes) > 1 {
		for _, class := range classes {
			p.balanceDisksOf(class)
		}
	}
	p.balanceDisksOf(known)
}

func (p *plan) balanceDisksOf(known []int) {
	used, size := 0.0, 0.0
	for _, n := range known {
		used, size = used+p.nodes[n].disk.usedAfterMoves(), size+p.nodes[n].disk.size
	}
	share := func(n int) float64 { return p.nodes[n].disk.usedAfterMoves() / p.nodes[n].disk.size }
	known = slices.DeleteFunc(known, func(n int) bool { return p.nodes[n].copies > 0 })
	slices.SortStableFunc(known, func(a, b int) int { return cmp.Compare(share(a), share(b)) })
	average, tries := used/max(size, 1), 0
	for _, to := range known[:min(hotAndColdNodeLimit, len(known))] {
		for _, from := range slices.Backward(known) {
			gap := share(from) - share(to)
			// maxMB is the amount of data that makes both disks equally full.
			maxMB := gap / (1/p.nodes[from].disk.size + 1/p.nodes[to].disk.size)
			if share(from) <= average || share(to) >= average || gap <= max(diskImbalanceTolerance*average, minDiskGap) || tries == 2*hotAndColdNodeLimit {
				break
			}
			if p.nodes[from].copies > 0 || maxMB < minImbalanceMB {
				continue
			}
			tries++
			if t := p.largestColdReplica(from, to, maxMB); t.found {
				mb := p.cluster.Regions[t.region].MB
				p.deferred = p.deferred || mb < smallReplicaFraction*p.nodes[from].disk.used
				p.addMoveDecision(&t, PolicyBalance, fmt.Sprintf("the disk of node %d is %.1f %% full, and that of node %d %.1f %%; the replica has %.0f MB and little load",
					p.nodeID(from), 100*share(from), p.nodeID(to), 100*share(to), mb))
				break
			}
		}
	}
}

// largestColdReplica returns the largest cold replica of at most maxMB that can move between two
// nodes.
func (p *plan) largestColdReplica(from, to int, maxMB float64) (best correctiveMove) {
	largest := 0.0
	// A replica counts as cold if its load per MB is at most this threshold.
	hot := coldLoadRatio * float64(p.meanLoad/p.meanMB)
	for _, i := range p.regionsOn(from) {
		r := &p.cluster.Regions[i]
		k := slices.Index(r.Replicas, from)
		if p.frozenRegions[i] || r.MB <= largest || r.MB > maxMB || p.inMoveCooldown(r, k) || p.needsRepair(r) || !p.mayMoveTo(r, from, to) {
			continue
		}
		l := p.replicaLoadDelta(r, k)
		if p.idle || float64(l.load[burstPoint]) <= hot*r.MB && p.loadShiftCost(from, to, &l) <= p.movePrice(r)/2 && !p.raisesPeak(from, to, &l) {
			best, largest = correctiveMove{found: true, region: i, from: from, to: to}, r.MB
		}
	}
	return best
}

// regionsOn returns the regions that have a replica on the given node.
func (p *plan) regionsOn(node int) []int {
	if p.regionsByNode == nil {
		p.regionsByNode = make([][]int, len(p.nodes))
		for n := range p.nodes {
			p.regionsByNode[n] = make([]int, 0, int(p.nodes[n].replicas))
		}
		for i := range p.cluster.Regions {
			for _, n := range p.cluster.Regions[i].Replicas {
				p.regionsByNode[n] = append(p.regionsByNode[n], i)
			}
		}
	}
	return p.regionsByNode[node]
}
