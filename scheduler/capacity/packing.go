package capacity

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
)

const (
	// saturationThreshold is the utilisation from which a datanode may serve less than is asked.
	saturationThreshold = 0.98
	// hiddenDemandFactor is the demand that is assumed of a saturated datanode, relative to its
	// capacity. If the demand is higher, further advice follows.
	hiddenDemandFactor = 1.25
	// lastingOverload is the time that moves and splits get to end an overload.
	lastingOverload = 40 * time.Minute
	// busyReplicaShare is the fraction of a datanode above which a replica is hard to pack.
	busyReplicaShare = 0.1
	// packingLimit is the utilisation up to which busy replicas may share a datanode.
	packingLimit = 0.95
)

// busyReplica is a replica that needs more than busyReplicaShare of its datanode.
type busyReplica struct {
	region metasrv.RegionID
	load   float64
}

// trackOverload updates the time for which some datanode has been saturated. The time runs down
// while none is, so an overload still counts if moves pass it around.
func (l *Loop) trackOverload(o *clusterObservation, elapsed time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.ContainsFunc(o.Nodes, func(n Node) bool { return n.saturated }) {
		elapsed = -elapsed
	}
	l.overloadedFor = max(0, min(2*lastingOverload, l.overloadedFor+elapsed))
	o.overloadedFor = l.overloadedFor
}

// isCrowded reports whether n is saturated, and not by a single replica.
func (c Cluster) isCrowded(n Node) bool {
	return n.saturated && !n.Leaving && c.survey.busiest[n.ID] < packingLimit*n.Capacity
}

// nodesToPack returns how many datanodes of the given size must join so that all busy replicas fit.
// busy is sorted by load, the highest first. Each replica goes to the datanode with the most spare
// capacity. A replica that would saturate a new datanode gets none.
func nodesToPack(busy []busyReplica, nodes []Node, size float64) (added int) {
	var spare []float64
	for _, n := range nodes {
		if !n.Leaving {
			spare = append(spare, packingLimit*n.Capacity)
		}
	}
	hosts := map[metasrv.RegionID][]int{}
	for _, r := range busy {
		best, taken := -1, hosts[r.region]
		for i := range spare {
			if (best < 0 || spare[i] > spare[best]) && !slices.Contains(taken, i) {
				best = i
			}
		}
		if best < 0 {
			continue
		}
		if r.load > spare[best] && r.load <= packingLimit*size {
			best, spare = len(spare), append(spare, packingLimit*size)
			added++
		}
		spare[best] -= r.load
		hosts[r.region] = append(taken, best)
	}
	return added
}
