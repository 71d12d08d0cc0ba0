package datanode

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestFullDiskIsNotReported checks that a datanode with a full disk reports no replicas. Otherwise
// metasrv would leave regions on it, or elect it as a region leader.
func TestFullDiskIsNotReported(t *testing.T) {
	suite.E2E(t)
	fulldisk.Run(t, testFullDiskIsNotReported)
}

func testFullDiskIsNotReported(t *testing.T) {
	g := newLedRegion(t)
	g.service.Open()
	reported := func() int { return len(g.service.manager.Report().RegionStats) }
	if reported() != 1 {
		t.Fatal("the region is not reported")
	}
	free := fulldisk.Fill(t)
	err := g.replica.UpdateState(t.Context(), func(*store.State) error { return nil })
	if n := reported(); n != 0 {
		t.Errorf("%d regions on a full disk are reported", n)
	}
	if n := g.service.manager.Report().NodeStat.GetUnlistedReplicas(); n != 1 {
		t.Errorf("%d replicas on a full disk are counted as unlisted, want 1", n)
	}
	free()
	if !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a change on a full disk: %v, want ErrDiskNotWritable", err)
	}
	if err := g.service.manager.CheckWrite(t.Context(), g.ownRoute()); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a write on a full disk: %v, want ErrDiskNotWritable", err)
	}
}

// TestFullDiskRefusesInstructions checks that a datanode with a full disk doesn't accept a learner
// or a region again that it already has. The replica is not reported, so metasrv would wait for it
// until a time limit.
func TestFullDiskRefusesInstructions(t *testing.T) {
	suite.E2E(t)
	fulldisk.Run(t, testFullDiskRefusesInstructions)
}

func testFullDiskRefusesInstructions(t *testing.T) {
	s := newTestService(t)
	s.Open()
	add := learn(uint64(testRegion), 3, 5)
	if err := s.addLearner(t.Context(), add); err != nil {
		t.Fatal(err)
	}
	r, err := s.store.Replica(testRegion)
	if err != nil {
		t.Fatal(err)
	}
	fulldisk.Fill(t)
	if err := r.UpdateState(t.Context(), func(*store.State) error { return nil }); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Fatalf("a change on a full disk: %v, want ErrDiskNotWritable", err)
	}
	for name, err := range map[string]error{
		"AddLearner": s.addLearner(t.Context(), add),
		"OpenRegion": s.Instruct(t.Context(), &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_OpenRegion{
			OpenRegion: &metasrvpb.OpenRegion{Config: add.GetConfig(), ReplicaId: add.GetReplicaId()},
		}}),
	} {
		if !errors.Is(err, store.ErrDiskNotWritable) {
			t.Errorf("%s on a full disk: %v, want ErrDiskNotWritable", name, err)
		}
	}
}
