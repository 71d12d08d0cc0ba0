package failover

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/nodehealth"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// judgePeriod is the time between two verdicts on the health reports.
const judgePeriod = 250 * time.Millisecond

// judge updates the verdict if that is due, and logs its changes.
func (f *Loop) judge(now time.Time) {
	if now.Before(f.nextVerdict) {
		return
	}
	f.nextVerdict = now.Add(judgePeriod)
	before := f.Tracker.Suspects().Verdict()
	after := f.Tracker.Suspects().Update(now, f.halt.Kind != "")
	for _, found := range after.Findings {
		if found.Suspect && !before.Of(found.Party).Suspect {
			f.nextUnfitScan = now
			f.Log.Warn("a datanode is suspected, and other replicas take over", "node_id", uint64(found.Node), "reason", found.String())
		}
	}
	for _, found := range before.Findings {
		if found.Suspect && !after.Of(found.Party).Suspect {
			f.Log.Info("a suspicion has ended", "node_id", uint64(found.Node), "was", found.String())
		}
	}
	for _, l := range after.FailedZoneLinks {
		if !hasZones(before.FailedZoneLinks, l.Zones) {
			f.nextUnfitScan = now
			f.Log.Warn("two zones can't reach each other, and replicas in other zones take over", "zones", l.Zones)
		}
	}
	for _, l := range before.FailedZoneLinks {
		if !hasZones(after.FailedZoneLinks, l.Zones) {
			f.Log.Info("the failure of a link between zones has ended", "zones", l.Zones)
		}
	}
}

func hasZones(links []nodehealth.ZoneLink, zones [2]string) bool {
	return slices.ContainsFunc(links, func(l nodehealth.ZoneLink) bool { return l.Zones == zones })
}

// planUnfitLeaders adds handovers for the region leaders that are suspects, are blocked, have
// full disks, or can't reach another zone. A region without a healthy in-sync follower keeps its
// leader, which may still serve some requests.
func (f *Loop) planUnfitLeaders(ctx context.Context, s *stopPlan, now time.Time) error {
	if now.Before(f.nextUnfitScan) && len(f.handovers) == 0 || f.halt.Kind != "" {
		return nil
	}
	f.nextUnfitScan = now.Add(fullScanPeriod)
	regions, err := f.regionsOfUnfitParties(ctx, now)
	if err != nil || len(regions) == 0 {
		return err
	}
	if err := f.loadPlanner(ctx, s, now); err != nil || control.Quarantined(s.View) {
		return err
	}
	for _, id := range regions {
		region, err := s.Region(id)
		if err != nil {
			return err
		}
		node := observed.LeaderNode(region)
		_, stopping := s.stopping[node]
		isBlocked := s.HasBlockedLeader(region) && s.SharedStore(region) == 0 // repair handles failed openings
		isUnfit := isBlocked || s.HasFullDisk(uint64(node)) || s.LeaderFault(region).Suspect
		switch {
		case stopping || f.Tracker.HasFailed(node, now):
		case isUnfit:
			f.planHandover(s, region, region.GetReplicas(), math.MaxInt) // its writes fail anyway
		case s.IsAtFailedZoneLink(node) && s.SharedStore(region) == 0:
			f.planHandover(s, region, s.replicasThatAllZonesReach(region), math.MaxInt)
		}
	}
	return nil
}

// replicasThatAllZonesReach returns the replicas outside the zones with a failed link. It omits the
// replicas that would have to pass the leadership back.
func (s *stopPlan) replicasThatAllZonesReach(region *storagepb.RegionRecord) []*storagepb.ReplicaRecord {
	return slices.DeleteFunc(slices.Clone(region.GetReplicas()), func(r *storagepb.ReplicaRecord) bool {
		node := metasrv.NodeID(r.GetNodeId())
		return s.IsAtFailedZoneLink(node) || s.Symptom(region, r).Cause != 0 || s.Node(node).Draining
	})
}

// regionsOfUnfitParties returns the regions that may have a leader for planUnfitLeaders, sorted. It
// includes the running handovers, because a node in a crash loop is often without a report.
func (f *Loop) regionsOfUnfitParties(ctx context.Context, now time.Time) ([]metasrv.RegionID, error) {
	regions, nodes := slices.Collect(maps.Keys(f.handovers)), f.Tracker.FullNodes()
	for _, found := range f.Tracker.Suspects().Verdict().Findings {
		if found.Suspect && found.Replica != 0 {
			regions = append(regions, found.Region)
		} else if found.Suspect {
			nodes = append(nodes, found.Node)
		}
	}
	nodes = append(nodes, f.Tracker.Suspects().Verdict().NodesAtFailedZoneLinks()...)
	for _, blocked := range f.Tracker.BlockedReplicas(now) {
		for _, b := range blocked {
			regions = append(regions, b.Region)
		}
	}
	if len(nodes) > 0 {
		placed, err := f.Placed.At(ctx, f.View())
		if err != nil {
			return nil, err
		}
		nodes = slices.DeleteFunc(nodes, func(node metasrv.NodeID) bool { return placed[uint64(node)].Leaders == 0 })
	}
	for _, node := range nodes {
		for _, report := range f.Tracker.AppendRegions(nil, node) {
			regions = append(regions, report.Region)
		}
	}
	slices.Sort(regions)
	return slices.Compact(regions), nil
}
