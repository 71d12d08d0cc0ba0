package balance

import (
	"math"

	"github.com/metasrv/metasrv/scheduler/load"
)

// tolerated is the difference in speed that is ignored.
const tolerated = 0.05

// speed returns the factor of a node's capacity.
func (n *Node) speed() float64 {
	if n.Speed <= 0 || math.Abs(n.Speed-1) <= tolerated {
		return 1
	}
	return n.Speed
}

// expect calculates the expected load of each node, with the decisions that are being executed.
func (p *plan) expect() {
	for i, n := range p.cluster.Nodes {
		p.nodes[i] = node{live: n.Live && n.Capacity > 0, capacity: float32(n.Capacity * n.speed()), disk: disk{size: n.DiskMB, used: n.DiskUsedMB}}
		if n.Live {
			p.largest = max(p.largest, float32(n.Capacity))
		}
	}
	for _, d := range p.cluster.Pending {
		if d.Op == Split {
			continue // only advice
		}
		p.busy[d.Region] = true
		for _, n := range d.ends(&p.cluster.Regions[d.Region]) {
			p.nodes[n].copies++
		}
		later := d.after(p.cluster.Regions[d.Region])
		p.occupy(d.Region, d.From, d.To)
		p.place(&later)
	}
	for i := range p.cluster.Regions {
		if !p.busy[i] {
			p.place(&p.cluster.Regions[i])
			p.busy[i] = p.cluster.Regions[i].Fixed
		}
	}
}

// place adds the load of a region to its nodes.
func (p *plan) place(r *Region) {
	p.replicas += float32(len(r.Replicas))
	p.mb += float32(len(r.Replicas)) * float32(r.MB)
	var o load.Outlook
	r.History.Outlook(p.now, &o)
	for i, n := range r.Replicas {
		v := p.cluster.demand(r, i, &o)
		to := &p.nodes[n].load
		for k, l := range &v {
			to[k] += l
		}
		p.noteHeavy(r, n, &v)
		p.book(r, i, n, 1)
	}
	p.countLeaders(r)
}

// weigh sets the objective.
func (p *plan) weigh() {
	capacity, live := float32(0), float32(0)
	for i := range p.nodes {
		if n := &p.nodes[i]; n.live {
			live++
			capacity += n.capacity
			for k, l := range &n.load {
				p.even[k] += l
			}
		}
	}
	if p.idle = true; live == 0 {
		return
	}
	p.replicas /= live
	p.mb = max(1, p.mb/live)
	for k := range p.even {
		p.even[k] /= capacity
	}
	level := max(idle, mean(p.even[:load.Points]))
	for k := range p.even {
		w := float32(pastWeight) / (load.Points - load.Ahead)
		if k >= load.Points-load.Ahead {
			w = (1 - pastWeight) / load.Ahead
		}
		even := max(idle, p.even[k])
		if k >= load.Points {
			w, even = tableWeight, level
		}
		p.weight[k] = w / (even * even)
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.update(&p.even)
		p.idle = p.idle && (!n.live || max(mean(n.load[:load.Points]), soon(&n.load)) < idle*n.capacity)
	}
}
