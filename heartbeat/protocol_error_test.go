package heartbeat

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestFullReportNeedsNoDigest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := clusterWithLease(t)
		req := leaseBeat(1, leaderStats()...)
		req.Digest, req.RegionStats[1].LeaderEpoch = nil, 9
		wantLease(t, mustBeat(t, s, req), 2)
	})
}

func TestMistakesAreNamed(t *testing.T) {
	type request = metasrvpb.HeartbeatRequest
	for want, change := range map[string]func(*request){
		"without storage_uuid": func(r *request) { r.Node.StorageUuid = "" },
		"lacks the field node": func(r *request) { r.Node = nil },
		"without keeps_leases": func(r *request) { r.Node.KeepsLeases, r.InSyncChanges = false, []*metasrvpb.InSyncChange{{}} },
		"its sequence is 0":    func(r *request) { r.Sequence = 0 },
		"its lease_sequence":   func(r *request) { r.LeaseSequence = 1 },
		"its in-sync change":   func(r *request) { r.InSyncChanges = []*metasrvpb.InSyncChange{{}} },
		"its digest is":        func(r *request) { r.Digest = proto.Uint64(1) },
		"neither full_report":  func(r *request) { r.FullReport = false },
		"lacks replica_id":     func(r *request) { r.RegionStats[0].ReplicaId = 0 },
		"lacks role":           func(r *request) { r.RegionStats[0].Role = 0 },
		"lacks leader_epoch":   func(r *request) { r.RegionStats[0].LeaderEpoch = 0 },
		"lacks conf_version":   func(r *request) { r.RegionStats[0].ConfVersion = 0 },
		"lacks log_epoch":      func(r *request) { r.RegionStats[0].LogEpoch, r.RegionStats[0].LogSequence = 0, 1 },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, s := clusterWithLease(t)
			req := leaseBeat(1, leaderStats()...)
			req.Digest = nil
			change(req)
			got := mustBeat(t, s, req).GetProtocolError()
			if status, _ := c.tracker.Node(c.View(), 1, time.Now()); !strings.Contains(got, want) || status.ProtocolError != got {
				t.Errorf("the response has %q, and the status %q, want %q", got, status.ProtocolError, want)
			}
			s.Close()
			got = mustBeat(t, c.session(t), leaseBeat(1, leaderStats()...)).GetProtocolError()
			if status, _ := c.tracker.Node(c.View(), 1, time.Now()); got+status.ProtocolError != "" {
				t.Errorf("after the correction of %q: %q, %q", want, got, status.ProtocolError)
			}
		})
	}
}

func TestLeaseThatIsNeverNamed(t *testing.T) {
	c, s := clusterWithLease(t)
	for i, wrong := range []bool{false, true, false} {
		req := leaseBeat(uint64(200*(i+1)), leaderStats()...)
		if req.LeaseFreeWrites = true; i == 2 {
			req.FullReport, req.LeaseSequence = false, 400
		}
		mustBeat(t, s, req)
		if status, _ := c.tracker.Node(c.View(), 1, time.Now()); (status.ProtocolError != "") != wrong {
			t.Errorf("request %d: %q", req.Sequence, status.ProtocolError)
		}
	}
}
