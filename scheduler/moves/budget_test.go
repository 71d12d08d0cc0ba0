package moves

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/control"
	"github.com/metasrv/metasrv/scheduler/decision"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// A repair that waits for the copy budget must keep its place between scans. Otherwise a drain
// would take every copy that becomes free.
func TestWaitingRepairKeepsItsPlace(t *testing.T) {
	c, d := start(t)
	id := c.CreateTable("a", 1, 1, 2)
	region, err := d.observe(t.Context(), c.View(), nil).Region(clustertest.RegionID(id, 0))
	if err != nil {
		t.Fatal(err)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{{
		RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
		Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: region.Replicas[1].ReplicaId}},
	}}})
	c.Connect(1, d.Tracker, d.Dispatcher)
	search := func(copies int) int {
		t.Helper()
		beginRound(t, c, d)
		for range copies {
			d.budget.AddCopy(1, 2, 0)
		}
		obs := d.observe(t.Context(), c.View(), nil)
		d.repairQueue.nextPlanAt = obs.Now
		work, err := d.planRepairs(obs, nil, control.Halt{})
		if err != nil {
			t.Fatal(err)
		}
		return len(work)
	}
	for range 2 {
		if n := search(decision.DefaultCopiesPerNode); n != 0 || !d.budget.RepairWaiting {
			t.Fatalf("without a budget, %d repairs begin, and a repair waits: %t", n, d.budget.RepairWaiting)
		}
		d.repairScan.nextAt = time.Now().Add(time.Hour)
	}
	if n := search(0); n != 1 {
		t.Errorf("before the next scan, %d repairs begin, want 1", n)
	}
}

// Maintenance mode stops automatic procedures. They must not keep the budget from an operator's
// drain, which continues.
func TestStoppedCopiesLeaveTheBudget(t *testing.T) {
	c, d := start(t)
	c.Connect(3, d.Tracker, d.Dispatcher)
	id := c.CreateTable("a", 2, 1, 2)
	copyTo := func(number uint32, node uint64, step metasrvpb.ProcedureStep) *storagepb.ProcedureRecord {
		return &storagepb.ProcedureRecord{Step: step, Spec: &storagepb.ProcedureSpec{
			Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_ADD_REPLICA, Automatic: true,
			RegionId: uint64(clustertest.RegionID(id, number)), TargetNodeId: node,
		}}
	}
	c.Connect(1, d.Tracker, d.Dispatcher)
	running := []*storagepb.ProcedureRecord{
		copyTo(0, 3, metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD), copyTo(1, 3, metasrvpb.ProcedureStep_PROCEDURE_STEP_ADD),
	}
	wait := func() string {
		t.Helper()
		budget, err := d.CopyBudget(d.observe(t.Context(), c.View(), nil).Cluster, running)
		if err != nil {
			t.Fatal(err)
		}
		return budget.WaitReason(1)
	}
	if wait() == "" {
		t.Fatal("running copies don't count")
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{
		Change: &storagepb.ConfigureCluster_BeginMaintenance{BeginMaintenance: &storagepb.MaintenanceMode{Reason: "a test", SinceMs: 1}},
	})
	if why := wait(); why != "" {
		t.Errorf("in maintenance mode, a drain waits: %s", why)
	}
}

func TestDrainMovesMoreSmallRegionsAtOnce(t *testing.T) {
	for _, test := range []struct {
		name          string
		size          uint64
		copiesPerNode uint32
		drained       uint64
		want          int
	}{
		{"small", 4 << 20, 0, 2, 32},
		{"small, with leaders", 4 << 20, 0, 1, 16},
		{"small, low limit", 4 << 20, 1, 2, 1},
		{"small, high limit", 4 << 20, 100, 2, 32},
		{"large", 4<<20 + 1, 0, 2, 2},
		{"large, high limit", 4<<20 + 1, 100, 2, 8},
		{"unknown size", 0, 0, 2, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, d := start(t)
			c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_SCHEDULER, &storagepb.ConfigureScheduler{
				Change: &storagepb.ConfigureScheduler_Limits{Limits: &metasrvpb.SchedulerLimits{CopiesPerNode: &test.copiesPerNode}},
			})
			c.Connect(3, d.Tracker, d.Dispatcher)
			c.CreateTable("a", 40, 1, 2)
			source := c.Connect(1, d.Tracker, d.Dispatcher)
			source.OnReport = func(r *metasrvpb.HeartbeatRequest) {
				for _, s := range r.RegionStats {
					s.ApproximateSize = test.size
				}
			}
			c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, &storagepb.CreateProcedure{
				Spec: &storagepb.ProcedureSpec{Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: test.drained},
			})
			for round := range 3 {
				source.SendHeartbeat()
				if _, err := d.runRound(t.Context()); err != nil {
					t.Fatal(err)
				}
				running := 0
				for r, err := range procedure.Running(c.View()) {
					if err == nil && r.Spec.ParentId != 0 {
						running++
					}
				}
				if running != test.want {
					t.Errorf("after round %d, %d subprocedures run, want %d", round, running, test.want)
				}
			}
		})
	}
}
