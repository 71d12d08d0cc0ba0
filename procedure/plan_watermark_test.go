package procedure_test

import (
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Replica 1 leads with 50 entries, and replica 3 is removed. The cases describe replica 2.
func TestRemovalRaisesTheWatermark(t *testing.T) {
	const conf = 7
	live := procedure.Node{Live: true}
	current := procedure.Report{Reported: true, ConfVersion: conf, LogEpoch: 1, LogSequence: 48}
	earlier := procedure.Report{Reported: true, ConfVersion: conf - 1, LogEpoch: 1, LogSequence: 40}
	copying := procedure.Report{Reported: true, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEARNER, LogEpoch: 1, LogSequence: 5}
	for name, c := range map[string]struct {
		node            procedure.Node
		report          procedure.Report
		now             state.LeaderTime
		disabled, waits bool
		want            uint64
	}{
		"current report":      {node: live, report: current, want: 48},
		"earlier report":      {node: live, report: earlier, waits: true},
		"no newer report":     {node: live, report: earlier, now: 2_000, want: 40},
		"report of the copy":  {node: live, report: copying, now: 2_000, waits: true},
		"stuck after copying": {node: live, report: copying, now: 15_000, want: 5},
		"new metasrv leader":  {node: procedure.Node{Unheard: true}, waits: true},
		"down, once reported": {report: earlier, want: 40},
		"down, not reported":  {want: 50},
		"missing":             {node: live, report: procedure.Report{Missing: true}, want: 50},
		"older members":       {node: live, report: earlier, disabled: true},
	} {
		region := &storagepb.RegionRecord{LeaderReplicaId: 1, ConfVersion: conf}
		for id := range uint64(3) {
			region.Replicas = append(region.Replicas, &storagepb.ReplicaRecord{ReplicaId: id + 1, NodeId: id + 1, InSync: true})
		}
		nodes := map[metasrv.NodeID]procedure.Node{1: live, 2: c.node}
		reports := map[uint64]procedure.Report{1: {Reported: true, ConfVersion: conf, LogEpoch: 1, LogSequence: 50}, 2: c.report}
		never := func(*storagepb.ReplicaRecord) bool { return false }
		d := procedure.Plan(&storagepb.ProcedureRecord{
			Spec: &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_REMOVE_REPLICA, ReplicaId: 3},
			Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_REMOVE,
		}, procedure.View{
			Region: region, Now: c.now, RaisesWatermark: !c.disabled, Lost: never, Gone: never,
			Serves: func(*storagepb.ReplicaRecord) bool { return true },
			Node:   func(id metasrv.NodeID) procedure.Node { return nodes[id] },
			Report: func(r *storagepb.ReplicaRecord) procedure.Report { return reports[r.ReplicaId] },
		})
		if removal := d.Step.GetChange().GetRemoveReplica(); (removal == nil) != c.waits || removal.GetWatermarkSequence() != c.want {
			t.Errorf("%s: %+v, want watermark %d", name, d, c.want)
		}
	}
}
