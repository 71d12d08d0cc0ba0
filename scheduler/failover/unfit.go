package failover

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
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
}

// planUnfitLeaders adds handovers for the region leaders that are suspects, are blocked or have
// full disks. A region without a healthy in-sync follower keeps its leader, which may still serve
// some requests.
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
		if isUnfit && !stopping && !f.Tracker.HasFailed(node, now) {
			f.planHandover(s, region, math.MaxInt) // its writes fail anyway
		}
	}
	return nil
}

// regionsOfUnfitParties returns the regions that a suspect, a blocked replica or a full disk may
// lead, sorted. It includes the running handovers, because a node in a crash loop is often without
// a report.
func (f *Loop) regionsOfUnfitParties(ctx context.Context, now time.Time) ([]metasrv.RegionID, error) {
	regions, nodes := slices.Collect(maps.Keys(f.handovers)), f.Tracker.FullNodes()
	for _, found := range f.Tracker.Suspects().Verdict().Findings {
		if found.Suspect && found.Replica != 0 {
			regions = append(regions, found.Region)
		} else if found.Suspect {
			nodes = append(nodes, found.Node)
		}
	}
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
