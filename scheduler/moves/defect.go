package moves

import (
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// minCopiesToRebuildInPlace is the number of complete replicas that a region must have, before an
// intact stale one is removed to make room for a new one.
const minCopiesToRebuildInPlace = 2

// defect is a reason to rebuild one replica of a region.
type defect struct {
	// replica is nil if the region has too few replicas.
	replica *storagepb.ReplicaRecord
	reason  string
	// dueIn is how long the replica may still recover by itself.
	dueIn time.Duration
	// gone is true if the replica's files are gone, and damaged if only these files fail. Its node
	// can then take a new replica, once this one is removed.
	gone, damaged bool
}

// findDefects returns what region lacks.
//
// New replicas copy from the region leader, so a region without a leader must wait for failover. A
// region is never repaired if its leader's node doesn't use leases or belongs to a group.
func (d *Loop) findDefects(obs *clusterSnapshot, route *storagepb.RouteRecord, region *storagepb.RegionRecord) (defects []defect) {
	if router.IsShared(route) { // failover gives it another owner
		return nil
	}
	id, count := metasrv.RegionID(region.RegionId), 0
	for _, r := range region.Replicas {
		if r.Learner && procedure.OfRegion(obs.View, id) != 0 {
			continue // the procedure watches it
		}
		count++
		if f := d.defectOf(obs, region, r); f.reason != "" {
			defects = append(defects, f)
		}
	}
	// Another procedure may be changing the table's replica count.
	if wanted := int(route.Replicas); count < wanted && procedure.OfTable(obs.View, id.Table()) == 0 {
		missing := defect{reason: fmt.Sprintf("the region has %d of %d replicas", count-len(defects), wanted), dueIn: d.damages.Wait(id, obs.Now)}
		defects = append(defects, slices.Repeat([]defect{missing}, wanted-count)...)
	}
	if len(defects) == 0 {
		return nil
	}
	leader := observed.Replica(region, region.LeaderReplicaId)
	if leader == nil || !obs.usesRegionLeases(observed.LeaderNode(region)) || !obs.canCopyFrom(region, leader) {
		return nil
	}
	return defects
}

// defectOf returns the defect of r. Its reason is empty if r has none.
func (d *Loop) defectOf(obs *clusterSnapshot, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) defect {
	node := metasrv.NodeID(r.NodeId)
	switch n, silent := d.repairScan.silentNodes[node]; {
	case !obs.Node(node).Registered:
		return defect{replica: r, gone: true, reason: fmt.Sprintf("node %d was removed", node)}
	case obs.HasStorageChanged(r):
		return defect{replica: r, gone: true, reason: fmt.Sprintf("node %d came back with other storage", node)}
	case silent && (n.dueIn == 0 || !obs.Fault(region, r).Suspect): // a node in a crash loop is often silent
		return defect{replica: r, dueIn: n.dueIn, reason: n.reason}
	case obs.IsBlocked(r): // it is intact, and a new replica could be blocked too
		return defect{}
	}
	if damage := obs.Damage(r); damage != "" {
		wait := d.recordDamage(obs, region, r)
		if r.InSync { // failover takes it out of the set as soon as another replica serves
			wait = max(wait, RepairPeriod)
		}
		return defect{replica: r, damaged: true, dueIn: wait, reason: damage}
	}
	if lack := obs.lackOfRoom(r); lack.LacksRoom() && !r.CountsAsInSync() {
		f := defect{replica: r, reason: describeLackOfRoom(lack)}
		// The stale rows give way to their own replacement only while the region can spare them.
		f.damaged = lack.FitsInPlace && obs.countCopies(region) >= minCopiesToRebuildInPlace
		if f.damaged {
			f.dueIn = d.recordDamage(obs, region, r)
		}
		return f
	}
	f := defect{replica: r}
	if fault := obs.Fault(region, r); fault.Suspect {
		f.reason, f.dueIn = fault.String(), max(0, d.repairDelay()-d.faultDuration(fault))
		f.damaged = f.dueIn == 0 && fault.Cause == nodehealth.StorageFails && fault.Replica != 0 && !r.CountsAsInSync()
	}
	if r.ReplicaId == region.LeaderReplicaId {
		f.dueIn = max(f.dueIn, d.blockedTargets.Wait(metasrv.RegionID(region.RegionId), obs.Now))
	}
	if !r.CountsAsInSync() && obs.usesRegionLeases(observed.LeaderNode(region)) {
		if stuck := d.stuckReason(obs, region, r, false); stuck != "" {
			_, reported := d.Tracker.Region(node, metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
			f.reason, f.dueIn, f.gone = stuck, 0, !reported
		}
	}
	return f
}

// recordDamage counts the damaged replica r, and returns the time until it may be rebuilt.
func (d *Loop) recordDamage(obs *clusterSnapshot, region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) time.Duration {
	id := metasrv.RegionID(region.RegionId)
	d.damages.Record(id, metasrv.ReplicaID(r.ReplicaId), obs.Now)
	return d.damages.Wait(id, obs.Now)
}

func (s *clusterSnapshot) usesRegionLeases(node metasrv.NodeID) bool {
	registration, _ := s.Registration(node)
	return registration.KeepsLeases
}

// countCopies returns the number of complete replicas of region on working nodes.
func (s *clusterSnapshot) countCopies(region *storagepb.RegionRecord) (copies int) {
	for _, r := range region.Replicas {
		if s.isCopy(region, r) {
			copies++
		}
	}
	return copies
}

// isCopy reports whether r counts for countCopies.
func (s *clusterSnapshot) isCopy(region *storagepb.RegionRecord, r *storagepb.ReplicaRecord) bool {
	return r.CountsAsInSync() && s.Condition(r).MayLead() && !s.Fault(region, r).BlocksRequests()
}

// isUrgent reports whether region has only one copy, or too few for writes.
func (s *clusterSnapshot) isUrgent(route *storagepb.RouteRecord, region *storagepb.RegionRecord) bool {
	return s.countCopies(region) < max(2, int(route.GetMinInSyncReplicas()))
}
