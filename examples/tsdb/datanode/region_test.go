package datanode

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// unregistered is a Registration without a metasrv.
type unregistered struct{}

func (unregistered) Incarnation() uint64                  { return 1 }
func (unregistered) Beat()                                {}
func (unregistered) ChangeInSync(*metasrvpb.InSyncChange) {}

// newTestService returns a service with an empty folder. Its store keeps one unused file open.
func newTestService(t *testing.T) *Service {
	t.Helper()
	folder, err := store.Open(t.Context(), store.Config{Folder: t.TempDir(), NodeID: 1, MaxOpen: 1})
	if err != nil {
		t.Fatal(err)
	}
	s, err := NewService(ServiceConfig{
		Node: 1, Store: folder, Registration: unregistered{}, Keeper: client.NewRegionKeeper(), Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(s.Close(), folder.Close()); err != nil {
			t.Error(err)
		}
	})
	return s
}

var (
	testRegion = metasrv.NewRegionID(1024, 0)
	testTable  = &metasrvpb.Table{
		TableName: &metasrvpb.TableName{CatalogName: "c", SchemaName: "s", TableName: "t"},
		Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{
			{Name: "text", Type: metasrvpb.DataType_DATA_TYPE_STRING},
		}},
	}
)

// newLedRegion returns a region that replica 10 on this node leads in epoch 3.
func newLedRegion(t *testing.T) *region {
	t.Helper()
	s := newTestService(t)
	r, err := s.store.Create(t.Context(), &tsdbpb.CreateRegionRequest{
		Route:       &tsdbpb.Route{RegionId: uint64(testRegion), ReplicaId: 10, LeaderEpoch: 3},
		ConfVersion: 1, Role: leaderRole, TableName: testTable.GetTableName(), Schema: testTable.GetSchema(),
	})
	if err != nil {
		t.Fatal(err)
	}
	return s.region(r)
}

// TestAbandonedWrites checks that the next group doesn't include writes whose callers have given
// up.
func TestAbandonedWrites(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	gone, leave := context.WithCancel(t.Context())
	leave()
	for id, ctx := range map[string]context.Context{"waits": t.Context(), "gone": gone, "gone too": gone} {
		g.queue = append(g.queue, &pendingWrite{callerDone: ctx.Done(), write: store.Write{ID: []byte(id)}})
	}
	if group := g.dequeueWriteGroup(); len(group) != 1 || string(group[0].write.ID) != "waits" {
		t.Errorf("%d writes are stored, want the one that somebody waits for", len(group))
	}
	g.queue = append(g.queue, &pendingWrite{callerDone: gone.Done()})
	if group := g.dequeueWriteGroup(); len(group) != 0 || len(g.queue) != 0 || g.running {
		t.Errorf("%d writes are stored, %d wait, running: %t; want none", len(group), len(g.queue), g.running)
	}
}

// TestHeldLogIsLetGo checks that the log is no longer held for a copy after the leadership has
// ended. A copy that ends later must not hold it again.
func TestHeldLogIsLetGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newLedRegion(t)
		leading, end := context.WithCancel(t.Context())
		f := g.senderTo(leading, &kit.Follower{})
		for _, step := range []struct {
			do   func()
			want uint64
		}{{func() { f.retainLog(5) }, 5}, {end, 0}, {func() { f.retainLog(5) }, 0}} {
			step.do()
			if synctest.Wait(); g.replica.FirstPinnedSeq() != step.want {
				t.Errorf("the log is held from place %d on, want %d", g.replica.FirstPinnedSeq(), step.want)
			}
		}
	})
}
