package observed

import (
	"slices"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
)

// RegionHealthCounter counts unwritable and under-replicated regions.
type RegionHealthCounter struct {
	// Regions is the number of unwritable regions that can't currently fail over. Lost is how many
	// of them have no complete replica left.
	Regions, Lost uint64
	// Short is the number of under-replicated regions that are not counted in Regions. Fewest is
	// the minimum number of available in-sync replicas of any region, or -1 if no region was added.
	// The replicas that each write needs count as one.
	Short  uint64
	Fewest int
	// ForLost, ForWaiting and ForShort hold the suggested operator actions for lost, otherwise
	// unwritable, and under-replicated regions, respectively.
	ForLost, ForWaiting, ForShort remedies
	// ReadOnly is how many of the Short regions are below their minimum of in-sync replicas.
	ReadOnly    uint64
	ForReadOnly remedies
	// ReadsMayFail is true if one of the ReadOnly regions has an eligible replica.
	ReadsMayFail bool

	cluster *Cluster
	// failoverPaused is true if failover is paused.
	failoverPaused bool
	// conditions caches Cluster.Condition by node and storage generation.
	conditions map[nodeStorage]router.Condition
}

// NewRegionHealthCounter returns an empty counter of unwritable and under-replicated regions.
// paused reports whether failover is paused.
func (c *Cluster) NewRegionHealthCounter(paused bool) *RegionHealthCounter {
	return &RegionHealthCounter{
		Fewest: -1, ForLost: remedies{}, ForWaiting: remedies{}, ForShort: remedies{}, ForReadOnly: remedies{},
		cluster: c, failoverPaused: paused, conditions: map[nodeStorage]router.Condition{},
	}
}

// Add adds the regions of a PUBLIC table to the count.
func (u *RegionHealthCounter) Add(route *storagepb.RouteRecord) {
	if router.IsShared(route) {
		u.addShared(route)
		return
	}
	wanted := int(router.ReplicationFactor(route))
	for _, region := range route.GetRegions() {
		if u.addBlocked(region) {
			continue
		}
		complete := u.countAvailableInSync(region)
		// Blocked replicas store writes but can't lead. They have a notice of their own.
		blocked, blockedInSync := u.cluster.countBlocked(region)
		u.Fewest = minIgnoringUnknown(u.Fewest, min(complete, failuresToStopWrites(complete+blockedInSync, route.GetMinInSyncReplicas())))
		leader := Replica(region, region.GetLeaderReplicaId())
		if leader != nil && u.canLead(region, leader) || u.hasSuccessor(route, region) {
			needed := int(route.GetMinInSyncReplicas())
			isReadOnly := needed > 1 && complete+blockedInSync < needed
			if complete+blocked < wanted || isReadOnly {
				u.Short++
				u.addReplicationSteps(u.ForShort, region, wanted)
			}
			if isReadOnly {
				u.ReadOnly++
				u.ReadsMayFail = u.ReadsMayFail || slices.ContainsFunc(region.GetReplicas(), (*storagepb.ReplicaRecord).GetEligible)
				u.addReplicationSteps(u.ForReadOnly, region, wanted)
			}
			continue
		}
		u.Regions++
		if router.AwaitsRestore(region) {
			u.ForWaiting.add(region, remedyStep{kind: metasrvpb.RegionStep_REGION_STEP_COMPARE_REPLICAS})
			continue
		}
		if router.FailoverBlockReason(region, u.condition) == router.StandstillLost {
			u.Lost++
			u.addRecoverySteps(u.ForLost, region, metasrvpb.RegionStep_REGION_STEP_RESTORE_TABLE)
			continue
		}
		u.addRecoverySteps(u.ForWaiting, region, metasrvpb.RegionStep_REGION_STEP_RESUME_FAILOVER)
	}
}

// AddHealthyTables updates Fewest for the healthy tables that Index.PossiblyUnhealthyRoutes
// skipped. Pass the minimum replica count from Index.Totals. That minimum also covers the unhealthy
// tables, but can't distort Fewest: a region never has fewer replicas than available replicas.
func (u *RegionHealthCounter) AddHealthyTables(minReplicas int) {
	u.Fewest = minIgnoringUnknown(u.Fewest, minReplicas)
}

// failuresToStopWrites returns how many in-sync replicas must fail to stop the writes.
func failuresToStopWrites(inSync int, minInSync uint32) int {
	return max(0, inSync+1-int(max(1, minInSync)))
}

// minIgnoringUnknown returns the smaller of a and b, ignoring a value of -1 (unknown).
func minIgnoringUnknown(a, b int) int {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}

// countAvailableInSync returns the number of replicas that have all rows and could serve the region
// now.
func (u *RegionHealthCounter) countAvailableInSync(region *storagepb.RegionRecord) int {
	n := 0
	for _, r := range region.GetReplicas() {
		if r.CountsAsInSync() && u.canLead(region, r) {
			n++
		}
	}
	return n
}

// canLead reports whether replica is available, so that it could act as the region leader. A leader
// that waits behind a query counts, because it has a problem of its own.
func (u *RegionHealthCounter) canLead(region *storagepb.RegionRecord, replica *storagepb.ReplicaRecord) bool {
	fault := u.cluster.Fault(region, replica)
	isFaulty := fault.BlocksRequests() && (!fault.IsQuery() || replica.GetReplicaId() != region.GetLeaderReplicaId())
	return !u.isMissingOrFailedPromotion(replica) && u.condition(replica).MayLead() && !isFaulty && !u.cluster.IsBlocked(replica)
}

// hasSuccessor reports whether region could fail over to another replica now.
func (u *RegionHealthCounter) hasSuccessor(route *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
	// Succession is expensive, so first check that any replica is reachable. This rules out most
	// regions when whole zones are down.
	reachable := func(r *storagepb.ReplicaRecord) bool {
		return u.condition(r) == router.Reachable && !u.cluster.Fault(region, r).BlocksRequests()
	}
	return !u.failoverPaused && !router.AwaitsRestore(region) && slices.ContainsFunc(region.GetReplicas(), reachable) && len(u.cluster.Succession(route, region).Candidates) > 0
}

// condition is like Cluster.Condition, but caches the result by node and storage generation. A
// replica on a full disk counts as Unable.
func (u *RegionHealthCounter) condition(replica *storagepb.ReplicaRecord) router.Condition {
	if u.isMissingOrFailedPromotion(replica) {
		return u.cluster.Condition(replica)
	}
	key := nodeStorage{replica.GetNodeId(), replica.GetStorageGeneration()}
	c, known := u.conditions[key]
	if !known {
		if c = u.cluster.Condition(replica); c == router.Reachable && u.cluster.HasFullDisk(key.node) {
			c = router.Unable
		}
		u.conditions[key] = c
	}
	return c
}

// isMissingOrFailedPromotion reports whether replica is missing on its node or has failed to become
// the leader.
func (u *RegionHealthCounter) isMissingOrFailedPromotion(replica *storagepb.ReplicaRecord) bool {
	return u.cluster.IsAbsent(replica) || u.cluster.HasFailedPromotion(replica)
}
