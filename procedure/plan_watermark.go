package procedure

import (
	"slices"

	"github.com/metasrv/metasrv/heartbeat/succession"
	"github.com/metasrv/metasrv/internal/watermark"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// reportTimeout is how long a removal waits for current reports, in milliseconds. An older report
// only gives a lower watermark.
const reportTimeout state.LeaderTime = 15_000

// awaitsReportsWithout reports whether the removal of a replica should wait for another in-sync
// replica to report the current configuration. Its last report may be from the middle of its copy.
func (p planContext) awaitsReportsWithout(removed *storagepb.ReplicaRecord) bool {
	if p.view.ClusterVersion < watermark.MinVersion || p.view.Now >= state.LeaderTime(p.record.StepSinceMs)+reportTimeout {
		return false
	}
	return slices.ContainsFunc(p.region.Replicas, func(r *storagepb.ReplicaRecord) bool {
		mayReport := p.awaitsHeartbeat(r) || p.whyCannotLead(r) == ""
		return r != removed && mayReport && p.view.Report(r).ConfVersion < p.region.ConfVersion
	})
}

// watermarkWithout returns the end of the shortest log that the other in-sync replicas report.
func (p planContext) watermarkWithout(removed *storagepb.ReplicaRecord) succession.LogPosition {
	var ends []succession.LogPosition
	for _, r := range p.region.Replicas {
		// An unreported replica counts as empty, because a write may be waiting for it.
		if report := p.view.Report(r); r != removed && r.InSync {
			ends = append(ends, succession.LogPosition{Epoch: report.LogEpoch, Sequence: report.LogSequence})
		}
	}
	if p.view.ClusterVersion < watermark.MinVersion || len(ends) == 0 {
		return succession.LogPosition{}
	}
	return slices.MinFunc(ends, succession.LogPosition.Compare)
}
