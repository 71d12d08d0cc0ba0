package moves

import (
	"cmp"
	"context"
	"fmt"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// Progress returns a function that fills in the progress fields of a running procedure's API
// message.
func (d *Loop) Progress(ctx context.Context, view state.View) func(*storagepb.ProcedureRecord, *metasrvpb.Procedure) error {
	return d.observe(ctx, view, nil).fillProgress
}

// fillProgress fills in p's age, progress and, if possible, estimated remaining time from the
// running procedure r.
func (s *clusterSnapshot) fillProgress(r *storagepb.ProcedureRecord, p *metasrvpb.Procedure) error {
	now := uint64(s.loop.Now())
	p.AgeMs, p.StepAgeMs = now-min(now, r.CreatedAtMs), now-min(now, r.StepSinceMs)
	if wall := s.Now.UnixMilli(); r.StartedWallMs > 0 && wall > r.StartedWallMs {
		// The leader clock can lag by days, because a new metasrv leader resumes it from the last
		// command's timestamp. So report at least the wall-clock age.
		p.AgeMs = max(p.AgeMs, uint64(wall-r.StartedWallMs))
	}
	if r.StepTimeoutMs > p.StepAgeMs {
		p.StepTimeoutMs = r.StepTimeoutMs - p.StepAgeMs
	}
	if control.Quarantined(s.View) {
		p.WaitingFor = "the end of the quarantine; see: metactl quarantine show"
		return nil
	}
	return plannerOf(r.Spec).fillProgress(s, r, p)
}

// copiedPermille returns the copy progress of a new replica, from 0 to 999 thousandths. It compares
// the replica's reported size with the leader's.
func (s *clusterSnapshot) copiedPermille(region *storagepb.RegionRecord, replica uint64) uint32 {
	var have, all uint64
	for _, r := range region.GetReplicas() {
		report, _ := s.Tracker.Region(metasrv.NodeID(r.NodeId), metasrv.RegionID(region.RegionId), metasrv.ReplicaID(r.ReplicaId))
		switch r.ReplicaId {
		case replica:
			have = max(report.Size, report.Rows)
		case region.LeaderReplicaId:
			all = max(report.Size, report.Rows)
		}
	}
	if all == 0 {
		return 0
	}
	return uint32(min(999, have*1000/all))
}

// appendLeaseExpiry appends the lease expiry time to waitingFor, if procedure r is waiting for a
// lease to expire.
func (s *clusterSnapshot) appendLeaseExpiry(r *storagepb.ProcedureRecord, waitingFor string) string {
	var w heartbeat.LeaseWait
	waits := false
	if region, err := s.Region(metasrv.RegionID(r.Spec.RegionId)); err == nil && region != nil {
		w, waits = s.LeaseWait(region)
	} else if r.Spec.NodeId != 0 {
		w, waits = s.Tracker.BlockingLease(metasrv.NodeID(r.Spec.NodeId), 0, s.Now)
	}
	if !waits {
		return waitingFor
	}
	return fmt.Sprintf("%s; the last lease of node %d ends at %s", cmp.Or(waitingFor, "the end of a lease"), w.Node, observed.ClockTime(w.Until, s.Now))
}
