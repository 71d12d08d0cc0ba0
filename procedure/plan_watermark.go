package procedure

import (
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// A removal waits this many milliseconds for the first report of a complete replica, and for a
// newer one. An older report only gives a lower watermark.
const (
	firstReportTimeout state.LeaderTime = 15_000
	newerReportTimeout state.LeaderTime = 2_000
)

// watermarkReplicas returns the replicas whose logs set the low watermark when another one is
// removed. It leaves out replicas from which no report can be expected.
func (p planContext) watermarkReplicas(removed *storagepb.ReplicaRecord) (found []*storagepb.ReplicaRecord) {
	if !p.view.RaisesWatermark {
		return nil
	}
	for _, r := range p.region.Replicas {
		if report := p.view.Report(r); r != removed && r.InSync && !report.Missing && (report.Reported || p.mayReportSoon(r)) {
			found = append(found, r)
		}
	}
	return found
}

func (p planContext) mayReportSoon(r *storagepb.ReplicaRecord) bool {
	return p.node(r).Live || p.node(r).Unheard
}

// awaitsNewerReport reports whether a removal should wait until r reports the current
// configuration. An earlier report may be from the middle of a copy.
func (p planContext) awaitsNewerReport(r *storagepb.ReplicaRecord) bool {
	report, timeout := p.view.Report(r), newerReportTimeout
	if !report.Reported || report.Role == metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER {
		timeout = firstReportTimeout
	}
	return p.mayReportSoon(r) && report.ConfVersion < p.region.ConfVersion && p.view.Now < state.LeaderTime(p.record.StepSinceMs)+timeout
}

// watermarkWithout returns the end of the shortest log among the watermarkReplicas.
func (p planContext) watermarkWithout(removed *storagepb.ReplicaRecord) (low succession.LogPosition) {
	for i, r := range p.watermarkReplicas(removed) {
		report := p.view.Report(r)
		if end := (succession.LogPosition{Epoch: report.LogEpoch, Sequence: report.LogSequence}); i == 0 || end.Compare(low) < 0 {
			low = end
		}
	}
	return low
}
