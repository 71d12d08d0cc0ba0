package failover

import (
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

const (
	// reopenDelay is the time between the attempts to open a region that keeps failing.
	reopenDelay = 30 * time.Second
)

// planReassignment is planElection for a shared region. A node that has restarted gets its regions
// back, even while failover is halted. Otherwise the owner gets a region again only if no other
// node can. A blocked region goes to a node with a fitting program, if there is one.
func (p *planner) planReassignment(route *storagepb.RouteRecord, region *storagepb.RegionRecord) (t plannedElection, why string, ok bool) {
	owner := observed.LeaderNode(region)
	candidates := p.PossibleOwners(route, owner)
	if fitting := p.FittingOwners(region); len(fitting) > 0 && !p.halted {
		candidates = fitting
	}
	others := slices.DeleteFunc(slices.Clone(candidates), func(id metasrv.NodeID) bool { return id == owner })
	isCandidate := len(others) < len(candidates)
	restarted := p.HasStorageChanged(observed.Replica(region, region.GetLeaderReplicaId())) && !p.Node(owner).Draining
	switch {
	case isCandidate && (restarted || p.halted || len(others) == 0):
		t, ok = p.chooseOwner(region, []metasrv.NodeID{owner})
	case !p.halted:
		t, ok = p.chooseOwner(region, others)
	}
	return t, router.StandstillNoStoreNode, ok
}

// chooseOwner plans to give a shared region to the best of the given nodes.
func (p *planner) chooseOwner(region *storagepb.RegionRecord, among []metasrv.NodeID) (plannedElection, bool) {
	rules, _ := p.Rules(metasrv.RegionID(region.GetRegionId()).Table()) // unreadable rules must not leave a region without an owner
	i := p.elector.ChooseWithRules(rules, observed.LeaderNode(region), among)
	if i < 0 {
		return plannedElection{}, false
	}
	node, _ := p.Registration(among[i])
	low := p.SharedWatermark(region)
	reassign := &storagepb.AddReplica{
		NodeId: uint64(among[i]), Incarnation: uint64(node.Incarnation), WatermarkEpoch: low.Epoch, WatermarkSequence: low.Sequence,
	}
	return plannedElection{node: observed.LeaderNode(region), newLeaderNode: among[i], change: &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Reassign{Reassign: reassign},
	}}, true
}

// awaitsOwner reports whether a shared region that is not open should stay with its running owner
// for now. An opening has no time limit, because the next owner would need as long. After repeated
// failures, the next attempt is delayed. It follows at once after a recovery.
func (f *Loop) awaitsOwner(p *planner, region *storagepb.RegionRecord, owner *storagepb.ReplicaRecord) bool {
	id := metasrv.RegionID(region.GetRegionId())
	replica := metasrv.ReplicaID(owner.GetReplicaId())
	switch r := f.storeRecoveries.of(id); {
	case r.running:
		return true
	case r.recoveredEpoch == region.GetLeaderEpoch():
		delete(f.failedOpenings, id)
		return false
	}
	if p.IsBlocked(owner) && !p.HasStorageChanged(owner) { // each attempt reads the whole region
		f.failedOpenings.Record(id, replica, p.Now)
		canMove := !p.halted && len(p.FittingOwners(region)) > 0
		return !canMove && (p.Absent[replica].For < reopenDelay || f.failedOpenings.Wait(id, p.Now) > 0)
	}
	if p.IsOpening(owner) || p.HasStorageChanged(owner) {
		return p.IsOpening(owner)
	}
	f.failedOpenings.Record(id, replica, p.Now)
	return f.failedOpenings.Wait(id, p.Now) > 0 && p.Absent[replica].For < reopenDelay
}

// absentSharedRegions returns the shared regions that their running nodes have not opened.
func (p *planner) absentSharedRegions() map[metasrv.RegionID]bool {
	regions := map[metasrv.RegionID]bool{}
	for _, a := range p.Absent {
		if router.IsShared(p.routeOf(a.Region)) {
			regions[a.Region] = true
		}
	}
	return regions
}

// routeOf returns the route with a region, or nil.
func (p *planner) routeOf(id metasrv.RegionID) *storagepb.RouteRecord {
	route, _ := p.Route(id.Table()) // planRepairs reports the error
	return route
}

// otherOwners returns the nodes that could take a shared region from its running owner.
func (s *stopPlan) otherOwners(region *storagepb.RegionRecord) []metasrv.NodeID {
	owner, fault := observed.LeaderNode(region), s.LeaderFault(region)
	if _, stopping := s.stopping[owner]; fault.Replica != 0 && !fault.IsQuery() && !stopping {
		return nil // the fault of one region would follow it from node to node
	}
	return slices.DeleteFunc(s.PossibleOwners(s.routeOf(metasrv.RegionID(region.GetRegionId())), 0), func(id metasrv.NodeID) bool {
		return id == owner || !s.MaySucceed(region, &storagepb.ReplicaRecord{NodeId: uint64(id)})
	})
}
