package balance

import "github.com/metasrv/metasrv/scheduler/load"

const (
	// tablePoints is the number of points that keep the regions of each table apart.
	tablePoints = 16
	points      = load.Points + tablePoints
)

// vector has a load for each point of an outlook, and then a sketch of the tables. The regions of a
// table are often busy together, also if the past doesn't show it yet. So each table has one of the
// last points, with a sign. Nodes whose values there are equal have equal parts of each table, or
// nearly so, because the loads of other tables with the same point cancel out on average.
type vector = [points]float32

// demand returns what a replica of a region loads its node with.
func (c *Cluster) demand(r *Region, replica int, o *load.Outlook) vector {
	writes := 1 - c.LeadWeight/float64(len(r.Replicas))
	if replica == 0 {
		writes += c.LeadWeight
	}
	return r.demand(o, c.writes()*float32(writes), float32(r.ReadShare(replica)))
}

// soon returns the mean of a vector in the next two hours.
func soon(v *vector) float32 { return mean(v[load.Points-load.Ahead : load.Points]) }

// demand returns the load of a part of the region's writes and reads.
func (r *Region) demand(o *load.Outlook, writes, reads float32) (v vector) {
	sum := float32(0)
	for k := range &o.Write {
		v[k] = writes*o.Write[k] + reads*o.Read[k]
		sum += v[k]
	}
	// The multiplier is that of Fibonacci hashing.
	hash := uint64(r.Table) * 0x9E3779B97F4A7C15
	if hash>>63 == 0 {
		sum = -sum
	}
	v[load.Points+hash>>32%tablePoints] = sum / load.Points
	return v
}

// node is a node in a plan.
type node struct {
	live     bool
	capacity float32
	// copies is the number of copies from and to the node.
	copies int
	// leads is the number of changes of leaders from and to the node in this plan. spread counts
	// those that even the numbers of leaders.
	leads, spread int
	// leaders is the number of regions that the node leads, and fair its even part of them.
	leaders int
	fair    float64
	// heavy is the number of its replicas that are too much for any node.
	heavy int
	disk  disk
	// load is the expected load.
	load vector
	// above is the expected utilisation less the mean of the cluster, and peak the highest one.
	above vector
	peak  float32
}

// update calculates what follows from a new load.
func (n *node) update(even *vector) {
	if n.peak = 0; n.capacity == 0 {
		return
	}
	for i, l := range &n.load {
		n.above[i] = l/n.capacity - even[i]
	}
	for _, l := range n.load[:load.Points] {
		n.peak = max(n.peak, l/n.capacity)
	}
}

// part is a load that can go from one node to another. Negative loads go the other way.
type part struct {
	load vector
	// peak and low are the highest and the lowest load, or 0.
	peak, low float32
}

func newPart(l *vector) part {
	p := part{load: *l}
	for _, x := range l[:load.Points] {
		p.peak, p.low = max(p.peak, x), min(p.low, x)
	}
	return p
}

// objective says what a deviation from even load costs.
type objective struct {
	// even is the utilisation of each node if the load were even.
	even vector
	// weight is the weight of a squared deviation.
	weight vector
}

// cost returns by how much the objective rises if a node gets a load. With the sign -1 the node
// gives it away.
func (o *objective) cost(n *node, p *part, sign float32) float32 {
	scale := sign / n.capacity
	sum := float32(0)
	for i, w := range &o.weight {
		change := p.load[i] * scale
		sum += w * change * (change + 2*n.above[i])
	}
	if n.peak+max(scale*p.peak, scale*p.low) <= crowded {
		return sum
	}
	for i, w := range o.weight[:load.Points] {
		over := o.even[i] + n.above[i] - crowded
		before, after := max(0, over), max(0, over+p.load[i]*scale)
		sum += w * crowdedWeight * (after*after - before*before)
	}
	return sum
}
