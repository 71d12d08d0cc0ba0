package balance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// diskUsage tracks a node's disk space during planning. All sizes are in MB.
type diskUsage struct {
	size, used float64
	// incoming and outgoing are the sizes of the replicas that are moving to and from the node.
	incoming, outgoing float64
}

// usedAfterMoves returns the used space after all planned moves.
func (d *diskUsage) usedAfterMoves() float64 { return d.used + d.incoming - d.outgoing }

// excessMB returns the MB by which the used space will exceed fullDiskThreshold after all planned
// moves, or 0.
func (d *diskUsage) excessMB() float64 {
	if d.size <= 0 {
		return 0
	}
	return max(0, d.usedAfterMoves()-fullDiskThreshold*d.size)
}

// usedFraction returns the used fraction of the disk, or 0 if it is unknown.
func (d *diskUsage) usedFraction() float64 {
	if d.size <= 0 {
		return 0
	}
	return (d.used + d.incoming) / d.size
}

// reserveDisk accounts for the disk space of a replica that moves between two nodes. A leader
// transfer needs none.
func (p *plan) reserveDisk(region, from, to int) {
	if r := &p.cluster.Regions[region]; !slices.Contains(r.Replicas, to) {
		p.nodes[from].disk.outgoing += r.MB
		p.nodes[to].disk.incoming += r.MB
		p.constraints.Nodes[to].DiskUsed += r.MB // the source frees its space only after the move
	}
}

// relieveFullDisks moves replicas away from nodes whose disks are too full, the fullest first.
func (p *plan) relieveFullDisks() {
	if p.cluster.IgnoreFullDisks {
		return
	}
	var full []int
	for i := range p.nodes {
		if p.cluster.Nodes[i].Live && p.nodes[i].disk.excessMB() > 0 {
			full = append(full, i)
		}
	}
	if len(full) == 0 {
		return
	}
	slices.SortStableFunc(full, func(a, b int) int { return cmp.Compare(p.nodes[b].disk.usedFraction(), p.nodes[a].disk.usedFraction()) })
	regions := make([][]int, len(p.nodes)) // the regions that can move, by node
	for i := range p.cluster.Regions {
		r := &p.cluster.Regions[i]
		if p.frozenRegions[i] || r.MB <= 0 || p.needsRepair(r) {
			continue
		}
		for _, n := range r.Replicas {
			if p.nodes[n].disk.excessMB() > 0 {
				regions[n] = append(regions[n], i)
			}
		}
	}
	for _, n := range full {
		p.freeDiskSpace(n, regions[n])
	}
}

// freeDiskSpace moves replicas off node n until its disk usage falls to fullDiskThreshold or the
// limit of concurrent copies is reached. It tries the largest replicas first, because they free the
// space with the fewest copies.
func (p *plan) freeDiskSpace(n int, regions []int) {
	slices.SortStableFunc(regions, func(a, b int) int { return cmp.Compare(p.cluster.Regions[b].MB, p.cluster.Regions[a].MB) })
	d, throttled := &p.nodes[n].disk, false
	for d.excessMB() > 0 && !throttled {
		regions = slices.DeleteFunc(regions, func(i int) bool { return p.frozenRegions[i] })
		some := regions[:min(maxCandidates, len(regions))]
		if len(some) == 0 {
			p.problems = append(p.problems, Problem{PolicyRelief, fmt.Sprintf(
				"the disk of node %d is %.0f %% full, above %.0f %%, and no replica can move to another node", p.nodeID(n), 100*d.usedFraction(), 100*fullDiskThreshold)})
			return
		}
		best := correctiveMove{}
		for _, i := range some {
			t, later := p.bestCorrectiveMove(i, n, func(_ int, v placement.ChangeEffect, _ *loadDelta) bool { return v.Violates == 0 })
			throttled = throttled || later
			if t.isBetterThan(&best) {
				best = t
			}
		}
		if !best.found {
			regions = regions[len(some):]
			continue
		}
		throttled = false
		p.addMoveDecision(&best, PolicyRelief, fmt.Sprintf(
			"the disk of node %d is %.0f %% full, above %.0f %%; the disk of node %d is %.0f %% full; the replica has %.0f MB",
			p.nodeID(n), 100*d.usedFraction(), 100*fullDiskThreshold, p.nodeID(best.to), 100*p.nodes[best.to].disk.usedFraction(), p.cluster.Regions[best.region].MB))
	}
	p.deferred = p.deferred || throttled
}
