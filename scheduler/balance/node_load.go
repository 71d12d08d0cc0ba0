package balance

import (
	"math"

	"github.com/metasrv/metasrv/scheduler/load"
)

// speedTolerance is how far Node.Speed may deviate from 1 before the node's capacity is scaled.
const speedTolerance = 0.05

// capacityFactor returns the factor by which the node's capacity is scaled.
func (n *Node) capacityFactor() float64 {
	if n.Speed <= 0 || math.Abs(n.Speed-1) <= speedTolerance {
		return 1
	}
	return n.Speed
}

// computeNodeLoads computes the expected load of each node, assuming that all pending decisions
// complete.
func (p *plan) computeNodeLoads() {
	for i, n := range p.cluster.Nodes {
		p.nodes[i] = node{live: n.Live && n.Capacity > 0, capacity: float32(n.Capacity * n.capacityFactor()), disk: diskUsage{size: n.DiskMB, used: n.DiskUsedMB}}
		if n.Live {
			p.maxCapacity = max(p.maxCapacity, float32(n.Capacity))
		}
	}
	for _, d := range p.cluster.Pending {
		if d.Op == Split {
			continue // split advice moves no load
		}
		p.frozenRegions[d.Region] = true
		for _, n := range d.copySourceAndTarget(&p.cluster.Regions[d.Region]) {
			p.nodes[n].copies++
		}
		later := d.applyTo(p.cluster.Regions[d.Region])
		p.reserveDisk(d.Region, d.From, d.To)
		p.addRegionLoad(&later)
	}
	for i := range p.cluster.Regions {
		if !p.frozenRegions[i] {
			p.addRegionLoad(&p.cluster.Regions[i])
			p.frozenRegions[i] = p.cluster.Regions[i].Fixed
		}
	}
}

// addRegionLoad adds the load of a region to its nodes.
func (p *plan) addRegionLoad(r *Region) {
	p.meanReplicas += float32(len(r.Replicas))
	p.meanMB += float32(len(r.Replicas)) * float32(r.MB)
	var o load.Outlook
	r.History.Outlook(p.now, &o)
	for i, n := range r.Replicas {
		v := p.cluster.replicaLoad(r, i, &o)
		to := &p.nodes[n].load
		for k, l := range &v {
			to[k] += l
		}
		p.recordHeavyReplica(r, i, &v)
		p.addThroughput(r, i, n, 1)
	}
	p.countLeaders(r)
}

// initObjective computes the target utilisation and the weights of the objective function.
func (p *plan) initObjective() {
	capacity, live := float32(0), float32(0)
	for i := range p.nodes {
		if n := &p.nodes[i]; n.live {
			live++
			capacity += n.capacity
			for k, l := range &n.load {
				p.evenUtilisation[k] += l
			}
		}
	}
	if p.idle = true; live == 0 {
		return
	}
	p.meanReplicas /= live
	p.meanMB = max(1, p.meanMB/live)
	for k := range p.evenUtilisation {
		p.evenUtilisation[k] /= capacity
	}
	level := max(idleUtilisation, mean(p.evenUtilisation[:load.Points]))
	for k := range p.evenUtilisation {
		w := float32(historyWeight) / (load.Points - load.ForecastPoints)
		if k >= load.Points-load.ForecastPoints {
			w = (1 - historyWeight) / load.ForecastPoints
		}
		even := max(idleUtilisation, p.evenUtilisation[k])
		if k >= load.Points {
			w, even = tableSpreadWeight, level
		}
		p.weight[k] = w / (even * even)
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		n.updateDeviation(&p.evenUtilisation)
		p.idle = p.idle && (!n.live || max(mean(n.load[:load.Points]), forecastMean(&n.load)) < idleUtilisation*n.capacity)
	}
}
