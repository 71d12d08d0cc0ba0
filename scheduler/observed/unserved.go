package observed

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// Unserved counts regions that can't be written, and regions that lack replicas.
type Unserved struct {
	// Regions is the number of regions that can't be written, and for which failover has no other
	// node now. Lost counts the regions among them that no node can serve with all rows.
	Regions, Lost uint64
	// Short is the number of other regions with fewer complete replicas on working nodes than their
	// table wants. Fewest is the lowest number of complete replicas that any region has. It is -1
	// before the first region.
	Short  uint64
	Fewest int
	// ForLost, ForWaiting and ForShort have the steps that help the lost regions, the other regions
	// that can't be written, and the short ones.
	ForLost, ForWaiting, ForShort remedies

	cluster *Cluster
	// paused is true if failover is paused.
	paused bool
	// serving caches which nodes can serve.
	serving map[nodeStorage]bool
}

// nodeStorage is a node with one of its storages.
type nodeStorage struct{ node, generation uint64 }

// Unserved returns a new count without any tables. paused says that failover is paused.
func (c *Cluster) Unserved(paused bool) *Unserved {
	return &Unserved{
		Fewest: -1, ForLost: remedies{}, ForWaiting: remedies{}, ForShort: remedies{},
		cluster: c, paused: paused, serving: map[nodeStorage]bool{},
	}
}

// Add adds the regions of a PUBLIC table to the count.
func (u *Unserved) Add(route *storagepb.RouteRecord) {
	for _, region := range route.GetRegions() {
		complete := u.complete(region)
		if u.Fewest < 0 || complete < u.Fewest {
			u.Fewest = complete
		}
		leader := Replica(region, region.GetLeaderReplicaId())
		if leader != nil && u.serves(leader) || !u.paused && len(u.cluster.Succession(route, region).Candidates) > 0 {
			if complete < int(route.GetReplicas()) {
				u.Short++
				u.complement(u.ForShort, region, int(route.GetReplicas()))
			}
			continue
		}
		u.Regions++
		if router.Standstill(region, u.cluster.Condition) == router.StandstillLost {
			u.Lost++
			u.revive(u.ForLost, region, metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE)
			continue
		}
		u.revive(u.ForWaiting, region, metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER)
	}
}

// complete returns the number of replicas that have all rows and could serve the region now.
func (u *Unserved) complete(region *storagepb.RegionRecord) int {
	n := 0
	for _, r := range region.GetReplicas() {
		if r.GetInSync() && u.serves(r) {
			n++
		}
	}
	return n
}

// serves reports whether a replica may serve its region as the leader.
func (u *Unserved) serves(replica *storagepb.ReplicaRecord) bool {
	if u.cluster.IsAbsent(replica) || u.cluster.IsUnable(replica) {
		return false
	}
	key := nodeStorage{replica.GetNodeId(), replica.GetStorageGeneration()}
	serves, known := u.serving[key]
	if !known {
		serves = u.cluster.Condition(replica).MayLead()
		u.serving[key] = serves
	}
	return serves
}
