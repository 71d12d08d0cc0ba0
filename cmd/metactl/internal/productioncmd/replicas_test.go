package productioncmd

import (
	"context"
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/internal/production/inspect"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// fakeCluster has tables whose procedures take a second. A table and its procedure share an id.
type fakeCluster struct {
	grpc.ClientConnInterface
	// replicas has the replicas of the tables 1 and up.
	replicas []uint32
	endsAt   map[uint64]time.Time
	// Procedures of stuck tables never end, and those of locked tables are refused.
	stuck, locked uint64
	// isEarlierRelease leaves only the lists of release 0.4.0.
	isEarlierRelease bool
	onStart          func(table uint64)

	starts, mostRunning int
}

func newFakeCluster(tables int) *fakeCluster {
	f := &fakeCluster{endsAt: map[uint64]time.Time{}, onStart: func(uint64) {}}
	for range tables {
		f.replicas = append(f.replicas, 2)
	}
	return f
}

func nameOf(id uint64) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: strconv.FormatUint(id, 10)}
}

func (f *fakeCluster) procedure(id uint64) *metasrvpb.Procedure {
	p := &metasrvpb.Procedure{
		ProcedureId: id, TableName: nameOf(id), Kind: metasrvpb.ProcedureKind_PROCEDURE_KIND_SET_REPLICAS,
		State: metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING, WaitingFor: "a datanode",
	}
	if id != f.stuck && time.Now().After(f.endsAt[id]) {
		p.State = metasrvpb.ProcedureState_PROCEDURE_STATE_DONE
		f.replicas[id-1] = 3
		delete(f.endsAt, id)
	}
	return p
}

func (f *fakeCluster) Invoke(ctx context.Context, _ string, request, reply any, _ ...grpc.CallOption) error {
	switch r := request.(type) {
	case *metasrvpb.ListNodesRequest:
		for id := range uint64(3) {
			node := &metasrvpb.Node{Peer: &metasrvpb.Peer{Id: id + 1}, Info: &metasrvpb.NodeInfo{KeepsLeases: true}}
			proto.Merge(reply.(proto.Message), &metasrvpb.ListNodesResponse{Nodes: []*metasrvpb.Node{node}})
		}
	case *metasrvpb.ListTableProtectionsRequest:
		if f.isEarlierRelease {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		page := reply.(*metasrvpb.ListTableProtectionsResponse)
		after, _ := strconv.ParseUint(r.PageToken, 10, 64)
		last := after + 1000
		if r.TableId != 0 {
			after = r.TableId - 1
			last = r.TableId
		} else if last < uint64(len(f.replicas)) {
			page.NextPageToken = strconv.FormatUint(last, 10)
		}
		for id := after + 1; id <= min(last, uint64(len(f.replicas))); id++ {
			n := f.replicas[id-1]
			page.Tables = append(page.Tables, &metasrvpb.TableProtection{TableId: id, TableName: nameOf(id), Replicas: n, ReplicationFactor: n})
		}
	case *metasrvpb.ListRegionsRequest:
		f.listRegions(r, reply.(*metasrvpb.ListRegionsResponse))
	case *metasrvpb.StartProcedureRequest:
		id, _ := strconv.ParseUint(r.GetSetTableReplicas().GetTableName().GetTableName(), 10, 64)
		if _, runs := f.endsAt[id]; runs || id == f.locked {
			return metasrv.ErrNotReady.With("another procedure changes the table")
		}
		f.endsAt[id] = time.Now().Add(time.Second)
		f.starts++
		f.mostRunning = max(f.mostRunning, len(f.endsAt))
		reply.(*metasrvpb.StartProcedureResponse).Procedure = f.procedure(id)
		f.onStart(id)
	case *metasrvpb.GetProcedureRequest:
		reply.(*metasrvpb.GetProcedureResponse).Procedure = f.procedure(r.ProcedureId)
	case *metasrvpb.ListProceduresRequest:
		list := reply.(*metasrvpb.ListProceduresResponse)
		for id := range f.endsAt {
			if r.ParentId == 0 {
				list.Procedures = append(list.Procedures, f.procedure(id))
			}
		}
	}
	return ctx.Err()
}

// listRegions returns the two regions of one table.
func (f *fakeCluster) listRegions(r *metasrvpb.ListRegionsRequest, page *metasrvpb.ListRegionsResponse) {
	last, _ := strconv.ParseUint(r.PageToken, 10, 64)
	id := last + 1
	for number := range uint64(2) {
		region := &metasrvpb.RegionInfo{RegionId: id<<32 | number, TableName: nameOf(id), TableState: metasrvpb.TableState_TABLE_STATE_PUBLIC}
		for node := range f.replicas[id-1] {
			region.Replicas = append(region.Replicas, &metasrvpb.Replica{Peer: &metasrvpb.Peer{Id: uint64(node + 1)}})
		}
		page.Regions = append(page.Regions, region)
	}
	if id < uint64(len(f.replicas)) {
		page.NextPageToken = strconv.FormatUint(id, 10)
	}
}

func (f *fakeCluster) addReplicas(ctx context.Context) error {
	c := &cluster{env: ctl.NewEnv(ctl.Streams{Out: io.Discard, Err: io.Discard}), api: metasrvpb.NewClusterClient(f)}
	c.source = inspect.Source{Cluster: f, Timeout: time.Second}
	return c.addReplicas(ctx)
}

func (f *fakeCluster) wantShortTables(t *testing.T, want int) {
	t.Helper()
	short := 0
	for _, n := range f.replicas {
		if n < 3 {
			short++
		}
	}
	if short != want {
		t.Errorf("%d tables have too few replicas, want %d", short, want)
	}
}

func TestInterruptedJobGoesOnWithFewProcedures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tables = 20_000
		f := newFakeCluster(tables)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute+100*time.Millisecond)
		defer cancel()
		if err := f.addReplicas(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the interrupted job returns %v", err)
		}
		if err := f.addReplicas(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.wantShortTables(t, 0)
		if f.starts != tables {
			t.Errorf("%d procedures were started", f.starts)
		}
		if f.mostRunning != maxProcedures {
			t.Errorf("%d procedures ran at a time", f.mostRunning)
		}
	})
}

func TestOneTableDoesNotHoldUpTheOthers(t *testing.T) {
	for want, disturb := range map[string]func(*fakeCluster){
		"Procedure 3 for table c.s.3 goes on, and waits for a datanode": func(f *fakeCluster) { f.stuck = 3 },
		"1 table could not be changed, such as c.s.3: another":          func(f *fakeCluster) { f.locked = 3 },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFakeCluster(500)
			disturb(f)
			if err := f.addReplicas(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the job returns %v, want %q", err, want)
			}
			f.wantShortTables(t, 1)
		})
	}
}

func TestReplicasThatWereAddedMeanwhileStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(20)
		f.onStart = func(uint64) { f.replicas[19] = 5 }
		if err := f.addReplicas(t.Context()); err != nil {
			t.Fatal(err)
		}
		if f.starts != 19 {
			t.Errorf("%d procedures were started", f.starts)
		}
	})
}

func TestTablesOfAnEarlierReleaseGetReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeCluster(20)
		f.isEarlierRelease = true
		f.replicas[4] = 3
		if err := f.addReplicas(t.Context()); err != nil {
			t.Fatal(err)
		}
		f.wantShortTables(t, 0)
		if f.starts != 19 {
			t.Errorf("%d procedures were started", f.starts)
		}
	})
}
