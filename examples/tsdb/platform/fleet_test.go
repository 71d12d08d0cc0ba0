package main

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/local"
	"github.com/metasrv/metasrv/internal/devtools/suite"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeMetasrv knows the datanodes whose folders are there, except those that were removed. Its
// procedures are done at once.
type fakeMetasrv struct {
	metasrvpb.ClusterClient
	dir     string
	removed []uint64
	// draining is a datanode that an earlier process of the platform has begun to drain, or 0.
	draining uint64
	// broken is the error of each removal, or nil.
	broken error
}

func (f *fakeMetasrv) GetNode(_ context.Context, r *metasrvpb.GetNodeRequest, _ ...grpc.CallOption) (*metasrvpb.GetNodeResponse, error) {
	if slices.Contains(f.removed, r.NodeId) {
		return nil, metasrv.ErrNodeNotFound
	}
	n := &metasrvpb.Node{State: metasrvpb.NodeState_NODE_STATE_DOWN}
	if len(folders(f.dir, r.NodeId)) == 1 {
		n.State = metasrvpb.NodeState_NODE_STATE_LIVE
	}
	return &metasrvpb.GetNodeResponse{Node: n}, nil
}

func (f *fakeMetasrv) StartProcedure(_ context.Context, r *metasrvpb.StartProcedureRequest, _ ...grpc.CallOption) (*metasrvpb.StartProcedureResponse, error) {
	id := r.GetRemoveNode().GetNodeId()
	switch {
	case slices.Contains(f.removed, max(id, r.GetDrainNode().GetNodeId())):
		return nil, metasrv.ErrNodeNotFound
	case id == 0 && r.GetDrainNode().GetNodeId() == f.draining:
		return nil, metasrv.ErrProcedureConflict
	case id != 0 && f.broken != nil:
		return nil, f.broken
	case id != 0:
		f.removed = append(f.removed, id)
	}
	return &metasrvpb.StartProcedureResponse{Procedure: &metasrvpb.Procedure{ProcedureId: 1}}, nil
}

func (f *fakeMetasrv) ListProcedures(_ context.Context, r *metasrvpb.ListProceduresRequest, _ ...grpc.CallOption) (*metasrvpb.ListProceduresResponse, error) {
	resp := &metasrvpb.ListProceduresResponse{}
	if r.NodeId == f.draining {
		resp.Procedures = []*metasrvpb.Procedure{
			{ProcedureId: 8, Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_MIGRATE_REGION, NodeId: r.NodeId},
			{ProcedureId: 7, Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_DRAIN_NODE, NodeId: r.NodeId},
		}
	}
	return resp, nil
}

func (f *fakeMetasrv) GetProcedure(_ context.Context, r *metasrvpb.GetProcedureRequest, _ ...grpc.CallOption) (*metasrvpb.GetProcedureResponse, error) {
	if r.ProcedureId == 7 {
		f.draining = 0
	}
	return &metasrvpb.GetProcedureResponse{Procedure: &metasrvpb.Procedure{State: metasrvpb.ProcedureState_PROCEDURE_STATE_DONE}}, nil
}

// folders returns the folder of a datanode, if it is there.
func folders(dir string, id uint64) []string {
	found, _ := filepath.Glob(filepath.Join(dir, "datanode-"+metasrv.NodeID(id).String()))
	return found
}

// newFleet returns the datanodes of another process of the platform. Each datanode is a process. It
// makes its folder, and then sleeps.
func newFleet(t *testing.T, f *fakeMetasrv) *fleet {
	t.Helper()
	bin := filepath.Join(f.dir, "tsdb")
	script := "#!/bin/sh\nwhile [ \"$1\" != --data-dir ]; do shift; done\nmkdir -p \"$2\"\nexec sleep 600\n"
	if err := os.WriteFile(bin, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	nodes := &fleet{metasrv: f, cluster: local.Cluster{Dir: f.dir, Bin: local.Binaries{TSDB: bin}}}
	t.Cleanup(nodes.cluster.Kill)
	return nodes
}

func (f *fleet) ids() (all []uint64) {
	for _, d := range f.cluster.Datanodes {
		all = append(all, d.ID)
	}
	slices.Sort(all)
	return all
}

func resumed(t *testing.T, f *fakeMetasrv, want ...uint64) *fleet {
	t.Helper()
	nodes := newFleet(t, f)
	if err := nodes.startAll(t.Context(), 2, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	if got := nodes.ids(); !slices.Equal(got, want) {
		t.Fatalf("datanodes %v run, want %v", got, want)
	}
	return nodes
}

// The platform can restart at any point of a removal, and then completes the removal.
func TestRestartAroundARemoval(t *testing.T) {
	suite.E2E(t)
	f := &fakeMetasrv{dir: t.TempDir(), draining: 2, broken: metasrv.ErrNodeNotDrained}
	nodes := resumed(t, f, 1, 2)
	if err := nodes.remove(t.Context(), 2, "a test"); !errors.Is(err, metasrv.ErrNodeNotDrained) {
		t.Errorf("a removal that metasrv refuses: %v, want its reason", err)
	}
	if f.draining != 0 {
		t.Error("the platform has not waited for the drain that was running")
	}
	nodes.cluster.Kill()

	f.broken = nil
	nodes = resumed(t, f, 1)
	for range 2 { // the first report may be lost
		if err := nodes.remove(t.Context(), 2, "a test"); err != nil {
			t.Error(err)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(f.dir, "*-2")); len(left) > 0 {
		t.Errorf("the removed datanode has left %v", left)
	}
	nodes.cluster.Kill()
	nodes = resumed(t, f, 1)
	if err := nodes.remove(t.Context(), 5, "a test"); err == nil || !strings.Contains(err.Error(), "doesn't run on this machine") {
		t.Errorf("the removal of a datanode of another machine: %v", err)
	}
}

// An operator may remove a datanode without the platform. Its folder stays.
func TestDatanodeRemovedByAnOperator(t *testing.T) {
	suite.E2E(t)
	f := &fakeMetasrv{dir: t.TempDir()}
	resumed(t, f, 1, 2).cluster.Kill()
	f.removed = []uint64{2}
	resumed(t, f, 1)
	if len(folders(f.dir, 2)) == 0 {
		t.Error("the folder of datanode 2 is gone")
	}
}

// If a datanode exits before it is live, its start fails at once with the reason. It is not
// restarted.
func TestDatanodeThatFailsToStart(t *testing.T) {
	suite.E2E(t)
	nodes := newFleet(t, &fakeMetasrv{dir: t.TempDir()})
	if err := os.WriteFile(nodes.cluster.Bin.TSDB, []byte("#!/bin/sh\necho the disk is broken\nexit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := nodes.start(t.Context(), 1001); err == nil || !strings.Contains(err.Error(), "the disk is broken") {
		t.Errorf("the start ended with %v", err)
	}
	if ids := nodes.ids(); len(ids) > 0 {
		t.Errorf("datanodes %v run", ids)
	}
}
