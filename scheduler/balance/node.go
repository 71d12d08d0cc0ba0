package balance

import "github.com/metasrv/metasrv/scheduler/load"

const (
	// tableSketchBuckets is the number of buckets in the per-table load sketch at the end of a
	// vector.
	tableSketchBuckets = 16
	loadVectorLen      = load.Points + tableSketchBuckets
)

// loadVector holds one load value per time point of a load.Outlook, followed by a count sketch of
// the load per table.
//
// A table's regions often become busy together, so each table should be spread over the nodes.
// Balancing the sketch achieves this, because nodes with equal sketches have about equal shares of
// each table. Each table hashes to one bucket and a sign, so collisions cancel out on average.
type loadVector = [loadVectorLen]float32

// replicaLoad returns the load that a replica puts on its node.
func (c *Cluster) replicaLoad(r *Region, replica int, o *load.Outlook) loadVector {
	writes := 1 - c.LeadWeight/float64(len(r.Replicas))
	if replica == 0 {
		writes += c.LeadWeight
	}
	return r.weightedLoad(o, c.writeWeight()*float32(writes), float32(r.ReadShare(replica)))
}

// forecastMean returns the mean of the forecast part of v, which covers the next two hours.
func forecastMean(v *loadVector) float32 {
	return mean(v[load.Points-load.ForecastPoints : load.Points])
}

// weightedLoad returns the load of a region, with its writes and reads multiplied by the given
// factors.
func (r *Region) weightedLoad(o *load.Outlook, writes, reads float32) (v loadVector) {
	sum := float32(0)
	for k := range &o.Write {
		v[k] = writes*o.Write[k] + reads*o.Read[k]
		sum += v[k]
	}
	// Map the table to a sketch bucket and a sign by Fibonacci hashing.
	hash := uint64(r.Table) * 0x9E3779B97F4A7C15
	if hash>>63 == 0 {
		sum = -sum
	}
	v[load.Points+hash>>32%tableSketchBuckets] = sum / load.Points
	return v
}

// node is the state of a datanode during planning, including the effects of the decisions so far.
type node struct {
	live     bool
	capacity float32
	// copies is the number of running and planned replica copies from or to the node.
	copies int
	// transfers is the number of planned leader transfers from or to the node. leaderCountTransfers
	// counts only the transfers that even out leader counts.
	transfers, leaderCountTransfers int
	// leaders is the number of regions that the node leads, and fairLeaderShare is its fair share.
	leaders         int
	fairLeaderShare float64
	// heavyReplicas is the number of the node's replicas whose load is too high for any node.
	heavyReplicas int
	disk          diskUsage
	// load is the expected load.
	load loadVector
	// deviation is the expected utilisation minus the cluster's mean. peak is the highest expected
	// utilisation.
	deviation loadVector
	peak      float32
}

// updateDeviation recomputes deviation and peak after n.load has changed.
func (n *node) updateDeviation(even *loadVector) {
	if n.peak = 0; n.capacity == 0 {
		return
	}
	for i, l := range &n.load {
		n.deviation[i] = l/n.capacity - even[i]
	}
	for _, l := range n.load[:load.Points] {
		n.peak = max(n.peak, l/n.capacity)
	}
}

// loadDelta is the load that a change shifts from one node to another. Negative loads go the other
// way.
type loadDelta struct {
	load loadVector
	// peak is the maximum load over time (at least 0), and trough is the minimum (at most 0).
	peak, trough float32
}

func newLoadDelta(l *loadVector) loadDelta {
	p := loadDelta{load: *l}
	for _, x := range l[:load.Points] {
		p.peak, p.trough = max(p.peak, x), min(p.trough, x)
	}
	return p
}

// objective is the cost function that a plan minimises: the weighted squared deviation from even
// load.
type objective struct {
	// evenUtilisation is the utilisation of each node if the load were even.
	evenUtilisation loadVector
	// weight is the factor for the squared deviation in each element of a vector.
	weight loadVector
}

// cost returns the increase of the objective function when load p is added to node n (sign 1) or
// removed from it (sign -1).
func (o *objective) cost(n *node, p *loadDelta, sign float32) float32 {
	scale := sign / n.capacity
	sum := float32(0)
	for i, w := range &o.weight {
		change := p.load[i] * scale
		sum += w * change * (change + 2*n.deviation[i])
	}
	if n.peak+max(scale*p.peak, scale*p.trough) <= overloadThreshold {
		return sum
	}
	for i, w := range o.weight[:load.Points] {
		over := o.evenUtilisation[i] + n.deviation[i] - overloadThreshold
		before, after := max(0, over), max(0, over+p.load[i]*scale)
		sum += w * overloadWeight * (after*after - before*before)
	}
	return sum
}
