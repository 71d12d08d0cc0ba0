package observed

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/statehash"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
)

// Damage returns a clause that names the damage of r, or "" if its node reports none.
func (c *Cluster) Damage(r *storagepb.ReplicaRecord) string {
	_, _ = c.Nodes() // after an error, no damage is known
	d, ok := c.damaged[metasrv.ReplicaID(r.GetReplicaId())]
	if !ok || uint64(d.Node) != r.GetNodeId() {
		return ""
	}
	return fmt.Sprintf("replica %d on node %d is damaged (%s)", r.GetReplicaId(), d.Node, d.Cause)
}

// DamagedReplicas returns the damaged replicas in routes, sorted by region and node. lastCopies has
// the in-sync replicas of regions without an intact one, and those that a restore waits for.
// Tracker must be set.
func (c *Cluster) DamagedReplicas() (replaceable, lastCopies []heartbeat.DamagedReplica) {
	damaged := c.Tracker.DamagedReplicas()
	isIntact := func(r *storagepb.ReplicaRecord) bool {
		_, isDamaged := damaged[metasrv.ReplicaID(r.ReplicaId)]
		return r.InSync && !isDamaged && !c.Condition(r).Gone()
	}
	byRegionAndNode := func(a, b metasrv.ReplicaID) int {
		return cmp.Or(cmp.Compare(damaged[a].Region, damaged[b].Region), cmp.Compare(damaged[a].Node, damaged[b].Node))
	}
	for _, id := range slices.SortedFunc(maps.Keys(damaged), byRegionAndNode) {
		d := damaged[id]
		region, _ := c.Region(d.Region) // the list of regions reports the error
		switch r := Replica(region, uint64(id)); {
		case r.GetNodeId() != uint64(d.Node):
		case router.AwaitsRestore(region), r.InSync && !slices.ContainsFunc(region.Replicas, isIntact):
			lastCopies = append(lastCopies, d)
		default:
			replaceable = append(replaceable, d)
		}
	}
	return replaceable, lastCopies
}

// Difference names the replicas of a region whose states differ.
type Difference struct {
	Region metasrv.RegionID
	// Nodes has the replicas outside the majority, or all compared replicas if there is none.
	Nodes       []metasrv.NodeID
	HasMajority bool
}

func differenceOf(region *storagepb.RegionRecord, hashes statehash.Hashes) Difference {
	odd, hasMajority := hashes.Odd(func(id metasrv.ReplicaID) bool { return Replica(region, uint64(id)) != nil })
	d := Difference{Region: metasrv.RegionID(region.GetRegionId()), HasMajority: hasMajority}
	for _, h := range odd {
		d.Nodes = append(d.Nodes, metasrv.NodeID(Replica(region, uint64(h.Replica)).NodeId))
	}
	slices.Sort(d.Nodes)
	return d
}

// Differences returns the regions whose replicas differ, sorted. It makes the Tracker forget the
// differences whose replicas are gone.
func (c *Cluster) Differences() (found []Difference) {
	all := c.Tracker.Hashes().Differences()
	for _, id := range slices.Sorted(maps.Keys(all)) {
		region, err := c.Region(id)
		if d := differenceOf(region, all[id]); len(d.Nodes) > 0 {
			found = append(found, d)
		} else if err == nil {
			c.Tracker.Hashes().Forget(id, all[id])
		}
	}
	return found
}
