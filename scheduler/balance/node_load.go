package balance

import (
	"math"
	"slices"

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
	p.computeLeaderRatios()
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
		if k := slices.Index(later.Replicas, d.To); d.Op == Move && k >= 0 {
			p.nodes[d.From].latest += later.latestLoad(p.cluster.replicaShare(&later, k))
		}
	}
	for i := range p.cluster.Regions {
		if r := &p.cluster.Regions[i]; !p.frozenRegions[i] {
			p.addRegionLoad(r)
			p.frozenRegions[i] = r.Fixed
			p.mayHaveReads[i] = r.History.Current().Read > 0 || !r.History.HasObservations()
		}
	}
}

// addRegionLoad adds the load of a region to its nodes.
func (p *plan) addRegionLoad(r *Region) {
	var o load.Outlook
	r.History.LastingOutlook(p.now, p.largeSwing, &o)
	var v loadVector
	bucket := r.sketchBucket()
	for i, n := range r.Replicas {
		share := p.cluster.replicaShare(r, i)
		r.History.AddSamples(&p.nodes[n].past, share)
		p.weighLoad(r, &o, share, &v)
		to := &p.nodes[n].load
		for k, l := range v[:burstPoint+1] {
			to[k] += l
		}
		to[bucket] += v[bucket]
		p.nodes[n].latest += r.latestLoad(share)
		if o.Burst != (load.Load{}) {
			p.nodes[n].burst = max(p.nodes[n].burst, v[burstPoint]-mean(v[:load.Samples]))
		}
		p.nodes[n].replicas++
		p.nodes[n].mb += float32(r.MB)
		p.recordHeavyReplica(r, i, &v)
		p.addThroughput(r, i, n, 1)
	}
	p.countLeaders(r)
}

// meanCapacity returns the mean capacity of the live nodes, or 1 if none is known.
func (c *Cluster) meanCapacity() float32 {
	var sum, count float64
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Live && n.Capacity > 0 {
			sum += n.Capacity
			count++
		}
	}
	if count == 0 {
		return 1
	}
	return float32(sum / count)
}

// LargeSwing returns the change of a single region's load that matters to an average node.
func (c *Cluster) LargeSwing() load.Load {
	large := largeSwingFraction * c.meanCapacity()
	return load.Load{Write: large / c.writeWeight(), Read: large}
}

// addSurges raises the forecast of each node to its latest load, while any node is hot. The
// histories don't show that load yet. The CPU usage would be too noisy for this.
func (p *plan) addSurges() {
	anyHot := false
	for i := range p.nodes {
		n := &p.nodes[i]
		n.surging = p.cluster.Nodes[i].Hot() && n.latest > overloadThreshold*n.capacity
		anyHot = anyHot || n.surging
	}
	if !anyHot {
		return
	}
	for i := range p.nodes {
		n := &p.nodes[i]
		surge := max(0, n.latest-n.load[load.Samples])
		for k := load.Samples; k < load.Points; k++ {
			n.load[k] += surge
		}
	}
}
