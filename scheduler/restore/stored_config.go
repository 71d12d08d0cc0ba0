package restore

import (
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

// adoptStoredConfigs gives the changes of f the forks and the minimum of in-sync replicas that the
// datanodes have stored. The backup may lack both.
func (s *inventoryScan) adoptStoredConfigs(f *tableInspection) {
	if len(f.change.GetRegions())+len(f.forcedChange.GetRegions()) == 0 || s.view.ClusterVersion() < watermark.MinVersion {
		return
	}
	reports := s.reportsOf(f.id, func(heartbeat.RegionReport) bool { return true })
	for _, change := range []*storagepb.RestoreTable{f.change, f.forcedChange} {
		for _, region := range change.GetRegions() {
			var newest, forked *metasrvpb.RegionConfig
			for _, r := range reports.regions[metasrv.RegionID(region.RegionId)] {
				c := r.description.GetConfig()
				if versionOf(c).compare(versionOf(newest)) > 0 {
					newest = c
				}
				if len(recordedForks(c)) > 0 && versionOf(c).compare(versionOf(forked)) > 0 {
					forked = c
				}
			}
			if n := newest.GetMinInSyncReplicas(); n > change.MinInSyncReplicas && n <= router.MaxReplicas {
				change.MinInSyncReplicas, change.MinInSyncIsExplicit = n, newest.MinInSyncIsExplicit
			}
			record := &storagepb.ForksRecord{RegionId: region.RegionId, Forks: recordedForks(forked)}
			if forked != nil && state.CheckNoUnknownFields(record) == nil {
				change.Forks = append(change.Forks, record)
			}
		}
	}
}

// recordedForks returns the forks in a stored configuration, without the marker of epoch 0 that a
// datanode has added for itself.
func recordedForks(c *metasrvpb.RegionConfig) []*metasrvpb.Fork {
	return slices.DeleteFunc(slices.Clone(c.GetForks()), func(f *metasrvpb.Fork) bool { return f.GetLeaderEpoch() == 0 })
}
