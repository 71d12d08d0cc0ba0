package failover

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/control"
)

// planFullNodes adds handovers for the regions that datanodes with full disks lead. A region
// without another in-sync replica keeps its leader, which can still serve reads, copies and
// truncations.
func (f *Loop) planFullNodes(ctx context.Context, s *stopPlan, now time.Time) error {
	if now.Before(f.nextFullDiskScan) && len(f.handovers) == 0 || f.halt.Kind != "" {
		return nil
	}
	f.nextFullDiskScan = now.Add(fullScanPeriod)
	for _, node := range f.Tracker.FullNodes() {
		if _, stopping := s.stopping[node]; stopping || f.Tracker.HasFailed(node, now) {
			continue
		}
		if err := f.loadPlanner(ctx, s, now); err != nil || control.Quarantined(s.View) {
			return err
		}
		for _, report := range f.Tracker.AppendRegions(nil, node) {
			if !report.Leads() {
				continue
			}
			region, err := s.Region(report.Region)
			if err != nil {
				return err
			}
			if region.GetLeaderReplicaId() == uint64(report.Replica) {
				f.planHandover(s, region, router.MaxRegionChanges) // its writes fail anyway
			}
		}
	}
	return nil
}
