package datanode

import (
	"errors"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/examples/tsdb/internal/fulldisk"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestFullDiskIsNotReported checks that a datanode with a full disk reports no replicas. Otherwise
// metasrv would leave regions on it, or elect it as a region leader.
func TestFullDiskIsNotReported(t *testing.T) { fulldisk.Run(t, testFullDiskIsNotReported) }

func testFullDiskIsNotReported(t *testing.T) {
	g := newLedRegion(t)
	g.startLeading()
	reported := func() int { return len(g.service.heartbeatReport().RegionStats) }
	if reported() != 1 {
		t.Fatal("the region is not reported")
	}
	free := fulldisk.Fill(t)
	err := g.replica.UpdateState(t.Context(), func(*store.State) error { return nil })
	if n := reported(); n != 0 {
		t.Errorf("%d regions on a full disk are reported", n)
	}
	if n := g.service.heartbeatReport().NodeStat.GetUnlistedReplicas(); n != 1 {
		t.Errorf("%d replicas on a full disk are counted as unlisted, want 1", n)
	}
	free()
	if !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a change on a full disk: %v, want ErrDiskNotWritable", err)
	}
	if _, _, err := g.beginWrite(); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Errorf("a write on a full disk: %v, want ErrDiskNotWritable", err)
	}
}

// TestFullDiskRefusesInstructions checks that a datanode with a full disk doesn't accept a learner
// or a region again that it already has. The replica is not reported, so metasrv would wait for it
// until a time limit.
func TestFullDiskRefusesInstructions(t *testing.T) { fulldisk.Run(t, testFullDiskRefusesInstructions) }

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
		"OpenRegion": s.openRegion(&metasrvpb.OpenRegion{Config: add.GetConfig(), ReplicaId: add.GetReplicaId()}),
	} {
		if !errors.Is(err, store.ErrDiskNotWritable) {
			t.Errorf("%s on a full disk: %v, want ErrDiskNotWritable", name, err)
		}
	}
}

// changeRecorder is a Registration that records the requested changes of in-sync sets.
type changeRecorder struct {
	unregistered
	changes []*metasrvpb.InSyncChange
}

func (a *changeRecorder) ChangeInSync(c *metasrvpb.InSyncChange) { a.changes = append(a.changes, c) }

// newLeaderOfOne returns a leadership whose replica 10 has one write. Replica 11 is its follower,
// to which nothing is sent.
func newLeaderOfOne(t *testing.T) (*leadership, *follower, *changeRecorder) {
	t.Helper()
	g, asked := newLedRegion(t), &changeRecorder{}
	g.service.registration = asked
	g.startLeading()
	l := g.leadership()
	f := newFollower(l, 11)
	f.peer = &metasrvpb.Peer{Id: 2}
	l.last, l.followers[f.id], l.config = 1, f, &metasrvpb.RegionConfig{LeaderEpoch: 3, ConfVersion: 2}
	return l, f, asked
}

// TestFullDiskKeepsFollowersInSync checks a region leader with a full disk whose follower is away.
// The leader can't store writes without the follower either. If the follower left the in-sync set,
// nobody could take over. No write has failed yet, so the leader must check its disk.
func TestFullDiskKeepsFollowersInSync(t *testing.T) {
	fulldisk.Run(t, testFullDiskKeepsFollowersInSync)
}

func testFullDiskKeepsFollowersInSync(t *testing.T) {
	l, f, asked := newLeaderOfOne(t)
	f.inSync = true
	free := fulldisk.Fill(t)
	l.reconcileInSyncSet(2 * followerStallTimeout)
	free()
	if len(asked.changes) > 0 {
		t.Fatalf("with a full disk, the leader asks for %v", asked.changes)
	}
	for deadline := time.Now().Add(time.Minute); len(asked.changes) == 0 && time.Now().Before(deadline); <-time.After(healthCheckInterval) {
		l.reconcileInSyncSet(healthCheckInterval)
	}
	if len(asked.changes) != 1 || !slices.Equal(asked.changes[0].GetInSyncReplicaIds(), []uint64{10}) {
		t.Errorf("with space on its disk, the leader asks for %v, want replica 10 alone", asked.changes)
	}
}

// TestFullDiskBringsFollowersBack checks a region leader with a full disk that is the only replica
// in sync. It must take a complete follower into the in-sync set, so that the follower can take
// over. The configuration of the region has changed meanwhile. metasrv sends it only with
// OpenRegion, because the replica is not reported.
func TestFullDiskBringsFollowersBack(t *testing.T) { fulldisk.Run(t, testFullDiskBringsFollowersBack) }

func testFullDiskBringsFollowersBack(t *testing.T) {
	l, f, asked := newLeaderOfOne(t)
	f.matchKnown, f.matchSeq = true, 1
	fulldisk.Fill(t)
	l.reconcileInSyncSet(2 * inSyncRejoinDelay)
	if err := l.region.replica.UpdateState(t.Context(), func(*store.State) error { return nil }); !errors.Is(err, store.ErrDiskNotWritable) {
		t.Fatalf("a change on a full disk: %v, want ErrDiskNotWritable", err)
	}
	config := &metasrvpb.RegionConfig{
		RegionId: uint64(testRegion), LeaderEpoch: 3, ConfVersion: 7, LeaderReplicaId: 10,
		Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 10, InSync: true}, {ReplicaId: 11, Peer: f.peer}},
	}
	other := proto.CloneOf(config)
	other.LeaderEpoch, other.ConfVersion, other.LeaderReplicaId = 4, 8, 11
	for _, c := range []*metasrvpb.RegionConfig{config, other} {
		if err := l.region.service.openRegion(&metasrvpb.OpenRegion{Config: c, ReplicaId: 10}); !errors.Is(err, store.ErrDiskNotWritable) {
			t.Fatalf("OpenRegion on a full disk: %v, want ErrDiskNotWritable", err)
		}
	}
	l.reconcileInSyncSet(healthCheckInterval)
	if last := asked.changes[len(asked.changes)-1]; last.GetConfVersion() != 7 || !slices.Equal(last.GetInSyncReplicaIds(), []uint64{10, 11}) {
		t.Errorf("the leader last asked for %v, want replicas 10 and 11 at conf_version 7", last)
	}
}

// TestReplicaIsStoredBeforeItIsFilled checks a region leader that knows a new replica only in
// memory, as on a full disk. It must send nothing to that replica.
func TestReplicaIsStoredBeforeItIsFilled(t *testing.T) {
	t.Parallel()
	l, f, _ := newLeaderOfOne(t)
	f.stop() // so each attempt to send fails, and nothing waits
	if err := f.replicateOnce(); err != nil {
		t.Errorf("the leader has tried to send: %v", err)
	}
	err := l.region.replica.UpdateState(t.Context(), func(s *store.State) error {
		s.Config = &metasrvpb.RegionConfig{Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 10}, {ReplicaId: f.id}}}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if f.replicateOnce() == nil {
		t.Error("the leader sends nothing to a replica that it has stored")
	}
}
