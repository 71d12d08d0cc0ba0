package balance

import (
	"cmp"
	"fmt"
	"slices"
)

// evenDisks moves cold replicas from full disks to empty ones, because no load would ever move
// them. It is slow: only nodes without other copies take part, with one copy each.
func (p *plan) evenDisks() {
	var known []int
	used, size := 0.0, 0.0
	for i := range p.nodes {
		if d := &p.nodes[i].disk; p.cluster.Nodes[i].Live && d.size > 0 {
			known = append(known, i)
			used, size = used+d.later(), size+d.size
		}
	}
	share := func(n int) float64 { return p.nodes[n].disk.later() / p.nodes[n].disk.size }
	known = slices.DeleteFunc(known, func(n int) bool { return p.nodes[n].copies > 0 })
	slices.SortStableFunc(known, func(a, b int) int { return cmp.Compare(share(a), share(b)) })
	average, tries := used/max(size, 1), 0
	for _, to := range known[:min(focus, len(known))] {
		for _, from := range slices.Backward(known) {
			gap := share(from) - share(to)
			// most is what can move until both disks are equally full.
			most := gap / (1/p.nodes[from].disk.size + 1/p.nodes[to].disk.size)
			if share(from) <= average || share(to) >= average || gap <= unevenDisks*average || tries == 2*focus {
				break
			}
			if p.nodes[from].copies > 0 || most < leastUnevenMB {
				continue
			}
			tries++
			if t := p.coldest(from, to, most); t.found {
				mb := p.cluster.Regions[t.region].MB
				p.held = p.held || mb < smallReplica*p.nodes[from].disk.used
				p.moveTo(&t, PolicyBalance, fmt.Sprintf("the disk of node %d is %.1f %% full, and that of node %d %.1f %%; the replica has %.0f MB and little load",
					p.id(from), 100*share(from), p.id(to), 100*share(to), mb))
				break
			}
		}
	}
}

// coldest returns the largest cold replica of at most some MB that can move between two nodes.
func (p *plan) coldest(from, to int, most float64) (best target) {
	largest := 0.0
	// hot is the load of a MB from which on a replica isn't cold.
	hot := coldLoad * float64(soon(&p.even)*p.nodes[from].capacity/p.mb)
	for i := range p.cluster.Regions {
		r := &p.cluster.Regions[i]
		k := slices.Index(r.Replicas, from)
		if k < 0 || p.busy[i] || r.MB <= largest || r.MB > most || p.moveRests(r, k) || p.waits(r) || !p.mayGet(r, from, to) {
			continue
		}
		l := p.partOf(r, k)
		if p.idle || float64(soon(&l.load)) <= hot*r.MB && p.shiftCost(from, to, &l) <= p.movePrice(r)/2 {
			best, largest = target{found: true, region: i, from: from, to: to}, r.MB
		}
	}
	return best
}
