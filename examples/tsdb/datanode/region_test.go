package datanode

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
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

// TestLeadsByTheLatestState checks a delayed call of lead. The replica must lead in the epoch that
// its state has when lead gets the lock.
func TestLeadsByTheLatestState(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	g.startLeading()
	g.mu.Lock() // blocks lead while the replica gets newer epochs
	led := make(chan struct{})
	go func() {
		defer close(led)
		g.startLeading()
	}()
	for range 20 { // each change waits for the disk, so that the other goroutine reaches the lock
		err := g.replica.UpdateState(t.Context(), func(s *store.State) error {
			s.LeaderEpoch++
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	g.mu.Unlock()
	<-led
	if l := g.leadership(); l.epoch != 23 {
		t.Errorf("leads in epoch %d, want 23", l.epoch)
	}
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
	t.Parallel()
	g := newLedRegion(t)
	g.startLeading()
	l := g.leadership()
	f := newFollower(l, 11)
	hold := func(want uint64) {
		t.Helper()
		l.mu.Lock()
		l.followers[f.id], f.retainFrom = f, 5
		l.pinLogForFollowers()
		l.mu.Unlock()
		if held := g.replica.FirstPinnedSeq(); held != want {
			t.Errorf("the log is held from place %d on, want %d", held, want)
		}
	}
	hold(5)
	g.stopLeading(l.epoch+1, errLeadershipLost(g))
	if held := g.replica.FirstPinnedSeq(); held != 0 {
		t.Errorf("the log is still held from place %d on", held)
	}
	hold(0)
}
