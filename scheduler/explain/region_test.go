package explain_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/scheduler/explain"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// cluster has one region, with a replica on each of three nodes. Node 1 leads it.
type cluster struct {
	*clustertest.Cluster
	t      *testing.T
	region metasrv.RegionID
	// replicas has the ids of the replicas on nodes 1, 2 and 3.
	replicas []uint64
}

func newCluster(t *testing.T) cluster {
	c := cluster{Cluster: clustertest.New(t), t: t}
	for id := range metasrv.NodeID(3) {
		c.Register(id + 1)
	}
	table := c.CreateTable("cpu", 1, 1, 2, 3)
	c.region = clustertest.RegionID(table, 0)
	record, err := router.Get(c.View(), table)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range record.Route.Regions[0].Replicas {
		c.replicas = append(c.replicas, r.ReplicaId)
	}
	return c
}

func (c cluster) decide(kind metasrvpb.DecisionKind, s metasrvpb.DecisionState, to uint64) {
	c.t.Helper()
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_RECORD_DECISIONS, &storagepb.RecordDecisions{Decisions: []*metasrvpb.Decision{{
		Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_BALANCE, Kind: kind, State: s, RegionId: uint64(c.region), FromNodeId: 9, ToNodeId: to, Reason: "node 9 was fuller",
	}}})
}

// execute runs a procedure of the region from its first to its last step. ended is its end.
func (c cluster) execute(id uint64, spec *storagepb.ProcedureSpec, replica uint64, ended time.Time) {
	c.t.Helper()
	spec.RegionId = uint64(c.region)
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{Spec: spec, TargetReplicaId: replica})
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_STEP_PROCEDURE, &storagepb.StepProcedure{
		Id: id, Version: 1, State: metasrvpb.ProcedureState_PROCEDURE_STATE_DONE, WallTimeMs: ended.UnixMilli(),
	})
}

func (c cluster) explain(now time.Time) *explain.Region {
	c.t.Helper()
	r, err := explain.Of(c.View(), c.region, now)
	if err != nil {
		c.t.Fatal(err)
	}
	return r
}

func (c cluster) says(text string, parts ...string) {
	c.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			c.t.Errorf("%q doesn't say %q", text, part)
		}
	}
}

var now = time.Date(2026, 12, 20, 3, 0, 0, 0, time.UTC)

// A replica that is being copied was not on its node before.
func TestReplicaThatIsCopied(t *testing.T) {
	c := newCluster(t)
	c.Register(4)
	current, _ := heartbeat.Registration(c.View(), 4)
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{{
		RegionId: uint64(c.region), LeaderEpoch: 1, ConfVersion: 1,
		Change: &storagepb.RegionChange_AddReplica{AddReplica: &storagepb.AddReplica{NodeId: 4, Incarnation: uint64(current.Incarnation)}},
	}}})
	got := c.explain(now).Replicas
	c.says(got[len(got)-1].GetReason(), "is being copied here")
}

// Each replica has the reason of the last change that brought it here.
func TestReplicas(t *testing.T) {
	c := newCluster(t)
	c.decide(metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, 2)
	c.execute(1, &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, ReplicaId: 99, TargetNodeId: 2, DecisionId: 1,
	}, c.replicas[1], now.Add(-time.Hour))
	c.execute(2, &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER, TargetNodeId: 1, Reason: "new disk",
	}, 0, now.Add(-2*time.Hour))
	got := c.explain(now).Replicas
	if len(got) != 3 || !got[0].Leader || got[0].NodeId != 1 || got[1].NodeId != 2 || got[1].SinceMs != now.Add(-time.Hour).UnixMilli() || got[2].SinceMs != 0 {
		t.Fatalf("got %v", got)
	}
	c.says(got[0].Reason, "no move is known", "became the leader by procedure 2 (new disk)")
	c.says(got[1].Reason, "decision 1 (node 9 was fuller)")
	c.says(got[2].Reason, "no move is known")
	if _, err := explain.Of(c.View(), c.region+1, now); !errors.Is(err, metasrv.ErrRegionNotFound) {
		t.Errorf("a region that doesn't exist: %v", err)
	}
}

// The explanation says why a region doesn't move, and how to change that.
func TestStays(t *testing.T) {
	c := newCluster(t)
	if r := c.explain(now); len(r.Stays) != 0 {
		t.Errorf("nothing holds a new region, but: %q", r.Stays)
	}
	c.execute(1, &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, TargetNodeId: 2,
	}, c.replicas[1], now.Add(-time.Hour))
	c.decide(metasrvpb.DecisionKind_DECISION_KIND_MOVE_REPLICA, metasrvpb.DecisionState_DECISION_STATE_PROPOSED, 4)
	c.decide(metasrvpb.DecisionKind_DECISION_KIND_TRANSFER_LEADER, metasrvpb.DecisionState_DECISION_STATE_ADMITTED, 2)
	for _, change := range []*storagepb.ConfigureScheduler{
		{Change: &storagepb.ConfigureScheduler_Windows{Windows: &metasrvpb.TimeWindows{Windows: []*metasrvpb.TimeWindow{{BeginMinute: 22 * 60, EndMinute: 23 * 60}}}}},
		{Change: &storagepb.ConfigureScheduler_Policy{Policy: &metasrvpb.PolicySetting{
			Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_RELIEF, Mode: metasrvpb.PolicyMode_POLICY_MODE_OFF,
		}}},
	} {
		c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, change)
	}
	r := c.explain(now)
	c.says(strings.Join(r.Stays, "\n"), "metactl decision approve 1", "decision 2 waits until 2026-12-20 22:00 UTC, when the next time window opens",
		"its replicas rest until 2026-12-20 06:00 UTC", "policy relief is off")
	if len(r.Stays) != 4 || len(r.Decisions) != 2 || r.Decisions[0].DecisionId != 2 {
		t.Errorf("got %+v", r)
	}
	if later := c.explain(now.Add(19*time.Hour + time.Minute)); len(later.Stays) != 3 || !strings.Contains(later.Stays[0], "until the limits allow it") {
		t.Errorf("in the window, after the rest: %q", later.Stays)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{Spec: &storagepb.ProcedureSpec{
		Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_TRANSFER_LEADER, RegionId: uint64(c.region), TargetNodeId: 2,
	}})
	if r := c.explain(now); r.Running != 2 || len(r.Stays) != 0 {
		t.Errorf("while procedure 2 changes the region: %+v", r)
	}
}
