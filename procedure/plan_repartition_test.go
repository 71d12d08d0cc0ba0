package procedure_test

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// The seal of a wide table may last over a minute.
func TestSealDoesNotWaitForASilentNode(t *testing.T) {
	const split, truncate = metasrvpb.ProcedureKind_PROCEDURE_KIND_SPLIT_REGION, metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE
	live, silent := procedure.Node{Registered: true, Live: true}, procedure.Node{Registered: true}
	for name, tc := range map[string]struct {
		kind metasrvpb.ProcedureKind
		// nodes has the leader's node and the follower's.
		nodes   [2]procedure.Node
		unseals bool
	}{
		"slow nodes":                  {split, [2]procedure.Node{live, live}, false},
		"new metasrv leader":          {split, [2]procedure.Node{live, {Registered: true, Unheard: true}}, false},
		"silent follower":             {split, [2]procedure.Node{live, silent}, true},
		"truncation, silent follower": {truncate, [2]procedure.Node{live, silent}, false},
		"truncation, silent leader":   {truncate, [2]procedure.Node{silent, live}, true},
	} {
		source := procedure.View{
			Region: &storagepb.RegionRecord{LeaderEpoch: 1, LeaderReplicaId: 1, Replicas: []*storagepb.ReplicaRecord{
				{ReplicaId: 1, NodeId: 1, InSync: true}, {ReplicaId: 2, NodeId: 2, InSync: true},
			}},
			Node:   func(id metasrv.NodeID) procedure.Node { return tc.nodes[id-1] },
			Report: func(*storagepb.ReplicaRecord) procedure.Report { return procedure.Report{} },
			Lost:   func(*storagepb.ReplicaRecord) bool { return false },
			Serves: func(*storagepb.ReplicaRecord) bool { return true },
		}
		r := &storagepb.ProcedureRecord{Spec: &storagepb.ProcedureSpec{Kind: tc.kind}, Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL, StepTimeoutMs: 80_000}
		step := procedure.PlanRepartition(r, procedure.RepartitionView{Now: 3000, Regions: []procedure.View{source}}).Step
		if got := step.GetRepartition().GetAction() == storagepb.RepartitionAction_REPARTITION_ACTION_UNSEAL; got != tc.unseals {
			t.Errorf("%s: the step is %v", name, step)
		}
	}
}

func TestSplitNamesOnlyWhatIsMissing(t *testing.T) {
	for silent, want := range []string{"node 2 to be in sync with region 0/1", "region 0/1 to have a leader", "a heartbeat of node 2"} {
		source := procedure.View{
			Region: &storagepb.RegionRecord{RegionId: 1, LeaderReplicaId: 1, Replicas: []*storagepb.ReplicaRecord{
				{ReplicaId: 2, NodeId: 2}, {ReplicaId: 1, NodeId: 1, InSync: true},
			}},
			Node: func(id metasrv.NodeID) procedure.Node {
				return procedure.Node{Registered: true, Live: int(id) != silent}
			},
			Report: func(*storagepb.ReplicaRecord) procedure.Report { return procedure.Report{} },
			Lost:   func(*storagepb.ReplicaRecord) bool { return false },
			Serves: func(r *storagepb.ReplicaRecord) bool { return int(r.NodeId) != silent },
		}
		r := &storagepb.ProcedureRecord{Spec: &storagepb.ProcedureSpec{}, Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_COPY}
		if got := procedure.PlanRepartition(r, procedure.RepartitionView{Regions: []procedure.View{source}}).Waiting; got != want {
			t.Errorf("it waits for %q, want %q", got, want)
		}
	}
}

func TestSealWaitsForTheFinalRoundOfAFollower(t *testing.T) {
	const waits = storagepb.RepartitionAction_REPARTITION_ACTION_UNSPECIFIED
	const unseals, switches = storagepb.RepartitionAction_REPARTITION_ACTION_UNSEAL, storagepb.RepartitionAction_REPARTITION_ACTION_SWITCH
	done := &metasrvpb.FillReport{CaughtUp: true, Sources: []*metasrvpb.SourceRegion{{RegionId: 1}}}
	for name, tc := range map[string]struct {
		follower *metasrvpb.FillReport
		age      time.Duration
		want     storagepb.RepartitionAction
	}{
		"not begun":          {&metasrvpb.FillReport{CaughtUp: true}, time.Minute, unseals},
		"preparing":          {&metasrvpb.FillReport{Preparing: true}, time.Minute, waits},
		"preparing too long": {&metasrvpb.FillReport{Preparing: true}, time.Hour, unseals},
		"done":               {done, time.Minute, switches},
	} {
		source := procedure.View{
			Region: &storagepb.RegionRecord{
				RegionId: 1, LeaderReplicaId: 1, Lineage: &metasrvpb.Lineage{Sealed: true, Targets: []*metasrvpb.TargetRegion{{RegionId: 2}}},
				Replicas: []*storagepb.ReplicaRecord{{ReplicaId: 1, NodeId: 1, InSync: true}, {ReplicaId: 2, NodeId: 2, InSync: true}},
			},
			Node:   func(metasrv.NodeID) procedure.Node { return procedure.Node{Registered: true, Live: true} },
			Report: func(*storagepb.ReplicaRecord) procedure.Report { return procedure.Report{} },
			Lost:   func(*storagepb.ReplicaRecord) bool { return false },
			Serves: func(*storagepb.ReplicaRecord) bool { return true },
		}
		fills := map[uint64]*metasrvpb.FillReport{1: done, 2: tc.follower}
		r := &storagepb.ProcedureRecord{Spec: &storagepb.ProcedureSpec{}, Step: metasrvpb.ProcedureStep_PROCEDURE_STEP_SEAL, StepTimeoutMs: 1000}
		step := procedure.PlanRepartition(r, procedure.RepartitionView{
			Now: state.LeaderTime(tc.age.Milliseconds()), Regions: []procedure.View{source},
			Fill: func(_ *metasrvpb.TargetRegion, node uint64) *metasrvpb.FillReport { return fills[node] },
		}).Step
		if step.GetRepartition().GetAction() != tc.want || (step == nil) != (tc.want == waits) {
			t.Errorf("%s: the step is %v", name, step)
		}
	}
}
