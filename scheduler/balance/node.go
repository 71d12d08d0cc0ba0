package balance

import "github.com/metasrv/metasrv/scheduler/load"

const (
	// tableSketchBuckets is the number of buckets in the per-table load sketch at the end of a
	// vector.
	tableSketchBuckets = 31
	// burstPoint is the index of the load that there would be if all large bursts came at once.
	burstPoint    = load.Points
	loadVectorLen = burstPoint + 1 + tableSketchBuckets
)

// loadVector holds one load value per time point of a load.Outlook, the load at burstPoint, and a
// count sketch of the load per table.
//
// A table's regions often become busy together, so each table should be spread over the nodes.
// Balancing the sketch achieves this, because nodes with equal sketches have about equal shares of
// each table. Each table hashes to one bucket and a sign, so collisions cancel out on average.
type loadVector = [loadVectorLen]float32

// replicaShare returns the factors of r's writes and reads that a replica puts on its node.
func (c *Cluster) replicaShare(r *Region, replica int) load.Load {
	writes := 1 - c.LeadWeight/float64(len(r.Replicas))
	if replica == 0 {
		writes += c.LeadWeight
	}
	return load.Load{Write: c.writeWeight() * float32(writes), Read: float32(r.ReadShare(replica))}
}

// leadershipShare returns the factors of r's writes and reads that a leader transfer shifts.
func (c *Cluster) leadershipShare(r *Region) load.Load {
	return load.Load{Write: c.writeWeight() * float32(c.LeadWeight), Read: float32(r.ReadShare(0) - r.ReadShare(1))}
}

// forecastMean returns the mean of the forecast part of v, which covers the next two hours.
func forecastMean(v *loadVector) float32 {
	return mean(v[load.Points-load.ForecastPoints : load.Points])
}

// weighLoad writes the load of a region to v, with its writes and reads multiplied by the given
// factors. Of the sketch, it writes only the bucket of the region's table.
func (p *plan) weighLoad(r *Region, o *load.Outlook, share load.Load, v *loadVector) {
	var sum, peak, peakSquare float32
	for k := range load.Samples {
		l := share.Write*o.Write[k] + share.Read*o.Read[k]
		v[k] = l
		sum += l
		if l*l > peakSquare {
			peak, peakSquare = l, l*l
		}
	}
	for k := load.Samples; k < load.Points; k++ {
		v[k] = share.Write*o.Write[k] + share.Read*o.Read[k]
	}
	// Small bursts average out. Large ones count in full, even if no sample has them together.
	burst := peak - sum/load.Samples
	v[burstPoint] = sum/load.Samples + burst*min(1, max(burst, -burst)/p.largeBurst)
	if known := share.Write*o.Burst.Write + share.Read*o.Burst.Read; known*known > v[burstPoint]*v[burstPoint] {
		v[burstPoint] = known
	}
	// The sign comes from Fibonacci hashing.
	hash := uint64(r.Table) * 0x9E3779B97F4A7C15
	if hash>>63 == 0 {
		sum = -sum
	}
	v[r.sketchBucket()] = sum / load.Samples
}

// sketchBucket returns the index of r's table in a loadVector. Tables with consecutive numbers get
// different buckets.
func (r *Region) sketchBucket() uint64 { return burstPoint + 1 + uint64(r.Table)%tableSketchBuckets }

// node is the state of a datanode during planning, including the effects of the decisions so far.
type node struct {
	live     bool
	capacity float32
	// overloadWeight is the penalty for the square of the load above the threshold.
	overloadWeight float32
	// copies is the number of running and planned replica copies from or to the node.
	copies int
	// transfers is the number of planned leader transfers from or to the node. leaderCountTransfers
	// counts only the transfers that even out leader counts.
	transfers, leaderCountTransfers int
	// leaders is the number of regions that the node leads, and fairLeaderShare is its fair share.
	leaders         int
	fairLeaderShare float64
	// leaderRatio is the ratio of leaders to replicas on a node that is not live, and 0 on a live
	// node. Only regions that another node may also lead count.
	leaderRatio float64
	// heavyReplicas is the number of the node's replicas whose load is too high for any node.
	heavyReplicas int
	disk          diskUsage
	// replicas and mb are the number and the size of the node's replicas.
	replicas, mb float32
	// load is the expected load.
	load loadVector
	// surging means that the node is hot, and that the latest load of its regions explains it.
	surging bool
	// burst is the largest rise of a replica's load, if that is a large swing.
	burst float32
	// latest is the load of the last minutes. A moving replica counts on both of its nodes.
	latest float32
	// past is the load that the node's replicas had in the samples of their histories.
	past [load.Samples]float32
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

// add adds sign times the load of d to n. It leaves deviation and peak unchanged.
func (n *node) add(d *loadDelta, sign float32) {
	for k, l := range &d.load {
		n.load[k] += sign * l
	}
	n.latest += sign * d.latest
	d.history.AddSamples(&n.past, load.Load{Write: sign * d.share.Write, Read: sign * d.share.Read})
}
