package failover

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// repair fixes regions that are stuck although their nodes are live:
//
//   - A follower missing on its node leaves the in-sync set (rule 21 of docs/correctness.md).
//   - A region leader is replaced if it is missing on its node or fails to start leading.
//   - An abandoned leader transfer is cancelled.
func (f *Loop) repair(ctx context.Context, p *planner) error {
	wanted := map[metasrv.RegionID]bool{}
	for _, a := range p.Absent {
		wanted[a.Region] = true
	}
	for _, u := range p.Unable {
		wanted[u.Region] = true
		f.Tracker.RecordFailedPromotion(u.Node, u.Replica, p.Now)
		f.RecordNodeFailure(u.Node, promotionFailureReason(u), p.Now)
	}
	for _, id := range f.Tracker.PendingHandovers() {
		wanted[id] = true
	}
	return f.repairRegions(ctx, p, wanted)
}

// repairRegions is repair for the given regions.
func (f *Loop) repairRegions(ctx context.Context, p *planner, wanted map[metasrv.RegionID]bool) error {
	f.failedOpenings.Prune(p.Now)
	f.allowLeasesExcept(wanted)
	work, err := f.planRepairs(p, slices.Sorted(maps.Keys(wanted)))
	if err != nil {
		return err
	}
	if len(work.inSyncChanges.GetChanges()) > 0 {
		if err := f.shrinkInSyncSets(ctx, work.inSyncChanges); err != nil {
			return err
		}
	}
	return f.electAndAllowLeases(ctx, work.elections)
}

// repairPlan holds the in-sync set changes and the elections planned in one round, at most
// router.MaxRegionChanges of each.
type repairPlan struct {
	inSyncChanges *storagepb.ChangeRegions
	elections     []plannedElection
}

// planRepairs plans an in-sync set change or an election for each given region that needs one.
// regions must be sorted by id.
func (f *Loop) planRepairs(p *planner, regions []metasrv.RegionID) (repairPlan, error) {
	w := repairPlan{inSyncChanges: &storagepb.ChangeRegions{}}
	var record router.Record
	for i, id := range regions {
		if i == 0 || id.Table() != regions[i-1].Table() {
			var err error
			if record, err = router.GetWithoutColumns(p.View, id.Table()); err != nil && !errors.Is(err, metasrv.ErrTableNotFound) {
				return w, err
			}
		}
		region := observed.Region(record, id)
		if region == nil {
			continue // the table is not PUBLIC any more
		}
		if change := p.planMissingFollowerRemoval(region); change != nil {
			w.inSyncChanges.Changes = append(w.inSyncChanges.Changes, change)
		} else if t, ok := f.planLeaderReplacement(p, record.Route, region); ok {
			w.elections = append(w.elections, t)
		}
		if len(w.inSyncChanges.Changes) == router.MaxRegionChanges || len(w.elections) == router.MaxRegionChanges {
			f.nextFullScan = p.Now // the next round repairs the rest
			break
		}
	}
	return w, nil
}

// planMissingFollowerRemoval returns the change that removes missing followers from region's
// in-sync set, or nil. The change lets the leader acknowledge writes without them.
//
// A follower is removed only if the leader is serving and has sent a heartbeat since the follower
// went missing. Otherwise both nodes may have crashed together. In that case the follower must stay
// electable, because it may be the only surviving replica with all rows.
func (p *planner) planMissingFollowerRemoval(region *storagepb.RegionRecord) *storagepb.RegionChange {
	if !p.HasActiveLeader(region) {
		return nil
	}
	var stay []uint64
	leaves := false
	for _, r := range region.GetReplicas() {
		condition := p.Condition(r)
		switch {
		case r.GetEligible() && condition == router.Opening:
			stay = append(stay, r.GetReplicaId())
		case r.GetInSync() && observed.IsMissing(condition) && p.HasHeartbeatSinceReplicaLoss(observed.LeaderNode(region), r):
			leaves = true
		case r.GetInSync():
			stay = append(stay, r.GetReplicaId())
		}
	}
	if !leaves {
		return nil
	}
	return newInSyncChange(region, stay)
}

// shrinkInSyncSets proposes a command that removes replicas from in-sync sets, and logs and counts
// the results.
func (f *Loop) shrinkInSyncSets(ctx context.Context, command *storagepb.ChangeRegions) error {
	result, err := f.changeRegions(ctx, command)
	if err != nil {
		return err
	}
	shrunk, refused, reason := 0, 0, ""
	for _, r := range result.GetResults() {
		if r.GetRefusal() != nil {
			f.metrics.countOutcome(outcomeRefused)
			refused, reason = refused+1, r.GetRefusal().GetMessage()
			continue
		}
		f.metrics.countOutcome(outcomeInSyncShrunk)
		shrunk++
	}
	f.Log.Warn("replicas that can't take part left the in-sync sets of regions", "regions", shrunk,
		"first_region_id", metasrv.RegionID(command.Changes[0].GetRegionId()), "refused", refused, "reason", reason)
	return nil
}

// expiringLease is the lease of a region leader that can't serve, although its node is live. The
// lease must expire before a new leader is elected.
type expiringLease struct {
	node metasrv.NodeID
}

// planLeaderReplacement plans an election if the region's leader is on a live node but can't serve.
// It stops renewing that leader's lease, and returns true only once the lease has expired.
func (f *Loop) planLeaderReplacement(p *planner, route *storagepb.RouteRecord, region *storagepb.RegionRecord) (plannedElection, bool) {
	id, node := metasrv.RegionID(region.GetRegionId()), observed.LeaderNode(region)
	leader := observed.Replica(region, region.GetLeaderReplicaId())
	condition := p.Condition(leader)
	gone := observed.IsMissing(condition) || condition == router.Unable
	if gone && router.IsShared(route) && f.awaitsOwner(p, region, leader) {
		gone = false
	}
	if !gone && (condition != router.Reachable || !region.GetDemoting() || procedure.OfRegion(p.View, id) != 0) {
		f.allowLeases(id) // the leader may have recovered while a follower is still missing
		return plannedElection{}, false
	}
	t := plannedElection{node: node, newLeaderNode: node, change: reelectLeader(p.Cluster, region, leader)}
	if gone {
		var ok bool
		if t, _, ok = p.planElection(route, region); !ok {
			return plannedElection{}, false
		}
	}
	w, waits := f.awaitingLeaseExpiry[id]
	if !waits || w.node != node {
		f.allowLeases(id)
		f.Tracker.WithholdLease(node, id)
		f.awaitingLeaseExpiry[id] = expiringLease{node: node}
	}
	t.leaseExpiry = f.Tracker.WithheldLeaseExpiry(node, id)
	return t, !p.Now.Before(t.leaseExpiry)
}

// reelectLeader returns a change that re-elects the region's current leader, and so cancels a
// leader transfer.
func reelectLeader(c *observed.Cluster, region *storagepb.RegionRecord, leader *storagepb.ReplicaRecord) *storagepb.RegionChange {
	elect := &storagepb.ElectReplica{ReplicaId: region.GetLeaderReplicaId(), LogEnd: reportedLogEnd(c, region, leader)}
	return &storagepb.RegionChange{
		RegionId: region.GetRegionId(), LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
		Change: &storagepb.RegionChange_Elect{Elect: elect},
	}
}

// electAndAllowLeases proposes the given elections, and then allows leases for their regions again.
// Lease renewal must already be blocked.
func (f *Loop) electAndAllowLeases(ctx context.Context, due []plannedElection) error {
	if len(due) == 0 {
		return nil
	}
	elected, err := f.elect(ctx, due)
	if err != nil {
		return err
	}
	for _, t := range due {
		f.allowLeases(t.region())
	}
	if elected == 0 {
		return nil
	}
	f.Log.Warn("regions got leaders whose leader's node doesn't have them or can't lead them, or whose handover was given up", "elected", elected)
	return nil
}

// allowLeases allows leases for a region again.
func (f *Loop) allowLeases(id metasrv.RegionID) {
	if w, ok := f.awaitingLeaseExpiry[id]; ok {
		f.Tracker.ResumeRegionLease(w.node, id)
		delete(f.awaitingLeaseExpiry, id)
	}
}

// allowLeasesExcept allows leases again for all regions in f.awaitingLeaseExpiry, except the
// regions in wanted.
func (f *Loop) allowLeasesExcept(wanted map[metasrv.RegionID]bool) {
	for id := range f.awaitingLeaseExpiry {
		if !wanted[id] {
			f.allowLeases(id)
		}
	}
}

// promotionFailureReason returns a message explaining why u.Node can't lead u.Region.
func promotionFailureReason(u heartbeat.PendingPromotion) string {
	if u.Refusal != "" {
		return fmt.Sprintf("it can't lead region %s: %s", u.Region, u.Refusal)
	}
	return fmt.Sprintf("it was told to lead region %s, and does not", u.Region)
}
