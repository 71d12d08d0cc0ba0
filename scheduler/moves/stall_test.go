package moves

import (
	"testing"
	"time"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
	"github.com/metasrv/metasrv/scheduler/observed"
)

// The time without progress must grow until a procedure has less left to do, and begin again then.
func TestStandstill(t *testing.T) {
	c, d := start(t)
	alone := c.CreateTable("a", 1, 1)
	id := c.CreateTable("b", 1, 2, 1)
	now := time.Now()
	check := func(what string, after time.Duration, running int, want StalledProcedure) {
		t.Helper()
		n, got, err := d.LongestStall(t.Context(), c.View(), now.Add(after))
		if err != nil || n != running || got != want {
			t.Errorf("%s: %d procedures, %+v, %v; want %d and %+v", what, n, got, err, running, want)
		}
	}
	check("without procedures", 0, 0, StalledProcedure{})
	drain, err := d.Start(t.Context(), &metasrvpb.StartProcedureRequest{
		Procedure: &metasrvpb.StartProcedureRequest_DrainNode{DrainNode: &metasrvpb.DrainNode{NodeId: 1}},
	})
	if err != nil {
		t.Fatal(err)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, drain)
	check("at the start", time.Minute, 1, StalledProcedure{ProcedureID: 1, For: 0})
	check("later", 11*time.Minute, 1, StalledProcedure{ProcedureID: 1, For: 10 * time.Minute})
	c.Connect(3, d.Tracker, d.Dispatcher)
	obs := d.observe(t.Context(), c.View(), nil)
	only, err := obs.Region(clustertest.RegionID(alone, 0))
	if err != nil {
		t.Fatal(err)
	}
	spec, target, err := drainPlanner{}.nextSubprocedure(d, obs, drain.Spec, only)
	if err != nil {
		t.Fatal(err)
	}
	spec.ParentId = 1
	part, err := obs.commandForSpec(spec, target)
	if err != nil {
		t.Fatal(err)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, part)
	check("with a move that has just begun", 11*time.Minute, 2, StalledProcedure{ProcedureID: 1, For: 10 * time.Minute})
	region, err := d.observe(t.Context(), c.View(), nil).Region(clustertest.RegionID(id, 0))
	if err != nil {
		t.Fatal(err)
	}
	c.MustPropose(storagepb.CommandKind_COMMAND_KIND_CHANGE_REGIONS, &storagepb.ChangeRegions{Changes: []*storagepb.RegionChange{{
		RegionId: region.RegionId, LeaderEpoch: region.LeaderEpoch, ConfVersion: region.ConfVersion,
		Change: &storagepb.RegionChange_RemoveReplica{RemoveReplica: &storagepb.RemoveReplica{ReplicaId: observed.ReplicaOn(region, 1).ReplicaId}},
	}}})
	check("with less left", 12*time.Minute, 2, StalledProcedure{ProcedureID: 2, For: time.Minute}) // the move has waited since it began
	check("later again", 15*time.Minute, 2, StalledProcedure{ProcedureID: 2, For: 4 * time.Minute})
}
