package balance

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/scheduler/placement"
)

// disk is the disk of a node in a plan, in MB.
type disk struct {
	size, used float64
	// comes and goes are the data of replicas that are being copied to the node and away from it.
	comes, goes float64
}

// later returns the used part of the disk after the copies.
func (d *disk) later() float64 { return d.used + d.comes - d.goes }

// excess returns how much is to be moved away. It is 0 if the disk isn't too full.
func (d *disk) excess() float64 {
	if d.size <= 0 {
		return 0
	}
	return max(0, d.later()-fullDisk*d.size)
}

// share returns the used part of the disk, or 0 if it is unknown.
func (d *disk) share() float64 {
	if d.size <= 0 {
		return 0
	}
	return (d.used + d.comes) / d.size
}

// occupy counts the data of a region that is copied from one node to another. A change of the
// leader copies nothing.
func (p *plan) occupy(region, from, to int) {
	if r := &p.cluster.Regions[region]; !slices.Contains(r.Replicas, to) {
		p.nodes[from].disk.goes += r.MB
		p.nodes[to].disk.comes += r.MB
		p.places.Nodes[to].DiskUsed += r.MB // data that goes away is still there meanwhile
	}
}

// relieve moves replicas away from nodes whose disks are too full, the fullest first.
func (p *plan) relieve() {
	if p.cluster.IgnoreFullDisks {
		return
	}
	var full []int
	for i := range p.nodes {
		if p.cluster.Nodes[i].Live && p.nodes[i].disk.excess() > 0 {
			full = append(full, i)
		}
	}
	if len(full) == 0 {
		return
	}
	slices.SortStableFunc(full, func(a, b int) int { return cmp.Compare(p.nodes[b].disk.share(), p.nodes[a].disk.share()) })
	regions := make([][]int, len(p.nodes)) // the regions that can move, by node
	for i := range p.cluster.Regions {
		r := &p.cluster.Regions[i]
		if p.busy[i] || r.MB <= 0 || p.waits(r) {
			continue
		}
		for _, n := range r.Replicas {
			if p.nodes[n].disk.excess() > 0 {
				regions[n] = append(regions[n], i)
			}
		}
	}
	for _, n := range full {
		p.relieveNode(n, regions[n])
	}
}

// relieveNode moves regions away from a node until its disk isn't too full, or until the node has
// enough copies. Large replicas free the disk with few copies. Smaller ones follow if none of the
// large ones can go.
func (p *plan) relieveNode(n int, regions []int) {
	slices.SortStableFunc(regions, func(a, b int) int { return cmp.Compare(p.cluster.Regions[b].MB, p.cluster.Regions[a].MB) })
	d, waits := &p.nodes[n].disk, false
	for d.excess() > 0 && !waits {
		regions = slices.DeleteFunc(regions, func(i int) bool { return p.busy[i] })
		some := regions[:min(candidates, len(regions))]
		if len(some) == 0 {
			p.problems = append(p.problems, Problem{PolicyRelief, fmt.Sprintf(
				"the disk of node %d is %.0f %% full, above %.0f %%, and no replica can move to another node", p.id(n), 100*d.share(), 100*fullDisk)})
			return
		}
		best := target{}
		for _, i := range some {
			t, later := p.target(i, n, func(_ int, v placement.Verdict, _ *part) bool { return v.Violates == 0 })
			waits = waits || later
			if t.better(&best) {
				best = t
			}
		}
		if !best.found {
			regions = regions[len(some):]
			continue
		}
		waits = false
		p.moveTo(&best, PolicyRelief, fmt.Sprintf(
			"the disk of node %d is %.0f %% full, above %.0f %%; the disk of node %d is %.0f %% full; the replica has %.0f MB",
			p.id(n), 100*d.share(), 100*fullDisk, p.id(best.to), 100*p.nodes[best.to].disk.share(), p.cluster.Regions[best.region].MB))
	}
	p.held = p.held || waits
}
