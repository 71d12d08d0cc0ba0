package restore

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// adoptForks gives the changes of f the forks of their regions, as the datanodes have stored them.
// The backup may lack a fork whose replica is still away.
func (s *inventoryScan) adoptForks(f *tableInspection) {
	if len(f.change.GetRegions())+len(f.forcedChange.GetRegions()) == 0 || s.view.ClusterVersion() < watermark.MinVersion {
		return
	}
	reports := s.reportsOf(f.id, func(heartbeat.RegionReport) bool { return true })
	for _, change := range []*storagepb.RestoreTable{f.change, f.forcedChange} {
		for _, region := range change.GetRegions() {
			var newest *metasrvpb.RegionConfig
			for _, r := range reports.regions[metasrv.RegionID(region.RegionId)] {
				if c := r.description.GetConfig(); len(c.GetForks()) > 0 && versionOf(c).compare(versionOf(newest)) > 0 {
					newest = c
				}
			}
			if record := (&storagepb.ForksRecord{RegionId: region.RegionId, Forks: newest.GetForks()}); newest != nil && state.CheckNoUnknownFields(record) == nil {
				change.Forks = append(change.Forks, record)
			}
		}
	}
}
