package observed

import (
	"slices"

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
	// conditions caches the condition of the replicas on each storage.
	conditions map[nodeStorage]router.Condition
}

// Unserved returns a new count without any tables. paused says that failover is paused.
func (c *Cluster) Unserved(paused bool) *Unserved {
	return &Unserved{
		Fewest: -1, ForLost: remedies{}, ForWaiting: remedies{}, ForShort: remedies{},
		cluster: c, paused: paused, conditions: map[nodeStorage]router.Condition{},
	}
}

// Add adds the regions of a PUBLIC table to the count.
func (u *Unserved) Add(route *storagepb.RouteRecord) {
	wanted := int(router.Wanted(route))
	for _, region := range route.GetRegions() {
		complete := u.completeReplicas(region)
		u.Fewest = minKnown(u.Fewest, complete)
		leader := Replica(region, region.GetLeaderReplicaId())
		if leader != nil && u.serves(leader) || u.hasSuccessor(route, region) {
			if complete < wanted {
				u.Short++
				u.addReplicationSteps(u.ForShort, region, wanted)
			}
			continue
		}
		u.Regions++
		if router.Waits(region) {
			u.ForWaiting.add(region, step{kind: metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS})
			continue
		}
		if router.Standstill(region, u.condition) == router.StandstillLost {
			u.Lost++
			u.addRecoverySteps(u.ForLost, region, metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE)
			continue
		}
		u.addRecoverySteps(u.ForWaiting, region, metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER)
	}
}

// AddRest lowers Fewest for the tables that Index.Doubtful has left out. The argument comes from
// Index.Totals, which also counts the doubtful tables. These tables can't make Fewest too low,
// because Add counts at most the same number of replicas for them.
func (u *Unserved) AddRest(fewest int) { u.Fewest = minKnown(u.Fewest, fewest) }

// minKnown returns the lower of two numbers of replicas. -1 stands for no number.
func minKnown(a, b int) int {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// completeReplicas returns the number of replicas that have all rows and could serve the region
// now.
func (u *Unserved) completeReplicas(region *storagepb.RegionRecord) int {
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
	return !u.isAbsentOrUnable(replica) && u.condition(replica).MayLead()
}

// hasSuccessor reports whether failover can give a region to another replica now.
func (u *Unserved) hasSuccessor(route *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
	// Only reachable replicas are elected. This check is much cheaper than the succession, and it
	// is enough when whole zones are down.
	reachable := func(r *storagepb.ReplicaRecord) bool { return u.condition(r) == router.Reachable }
	return !u.paused && !router.Waits(region) && slices.ContainsFunc(region.GetReplicas(), reachable) && len(u.cluster.Succession(route, region).Candidates) > 0
}

// condition returns the condition of a replica. It caches the result for each storage.
func (u *Unserved) condition(replica *storagepb.ReplicaRecord) router.Condition {
	if u.isAbsentOrUnable(replica) {
		return u.cluster.Condition(replica)
	}
	key := nodeStorage{replica.GetNodeId(), replica.GetStorageGeneration()}
	c, known := u.conditions[key]
	if !known {
		c = u.cluster.Condition(replica)
		u.conditions[key] = c
	}
	return c
}

// isAbsentOrUnable reports whether a node lacks this replica, or can't lead with it.
func (u *Unserved) isAbsentOrUnable(replica *storagepb.ReplicaRecord) bool {
	return u.cluster.IsAbsent(replica) || u.cluster.IsUnable(replica)
}
