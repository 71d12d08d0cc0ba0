package datanode

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// TestFollowerLeavesSoonAfterASlowWrite checks a follower that is away after a write that took
// minutes. The follower must leave the in-sync set soon, so that writes continue.
func TestFollowerLeavesSoonAfterASlowWrite(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	g.startLeading()
	l := g.leadership()
	l.mu.Lock()
	l.recentStoreTime, l.last = 5*time.Minute, 1
	f := newFollower(l, 11)
	f.peer, f.inSync = &metasrvpb.Peer{Id: 2}, true
	l.followers[f.id] = f
	l.mu.Unlock()
	for passed := time.Duration(0); passed < 15*time.Second; passed += healthCheckInterval {
		if l.planInSyncChange(l.advanceFollowerTimers(healthCheckInterval)) != nil {
			return
		}
	}
	t.Error("the follower is still in the in-sync set after 15 s, when frontends have given up")
}

// TestFollowersNeedWhatANewLeaderHas checks reads from a follower after an election. The new leader
// doesn't know which of its writes were acknowledged. So the follower needs all of them before it
// serves queries.
func TestFollowersNeedWhatANewLeaderHas(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	storeOneWrite(t, g)
	l := newLeadership(g, g.replica.State())
	defer l.stop()
	if seq := l.acknowledgedSeq(); seq != 1 {
		t.Errorf("followers need the writes up to %d, want 1", seq)
	}
}

// TestFollowerJoinsOnlyWithInheritedWrites checks a new leader whose predecessor is away and still
// in sync. The predecessor may have acknowledged every write that the leader has. A follower that
// lacks one must not join the in-sync set, because it could be elected.
func TestFollowerJoinsOnlyWithInheritedWrites(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	storeOneWrite(t, g)
	l := newLeadership(g, g.replica.State())
	defer l.stop()
	away, behind := newFollower(l, 11), newFollower(l, 12)
	away.inSync = true
	l.followers[11], l.followers[12] = away, behind
	l.config = &metasrvpb.RegionConfig{Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 12}}}
	l.advanceFollowerTimers(inSyncRejoinDelay)
	for has := range uint64(2) {
		if err := behind.applyResponse(sendResult{matched: true, lastSent: store.Position{Epoch: 3, Seq: has}}, nil); err != nil {
			t.Fatal(err)
		}
		joins, caughtUp := l.planInSyncChange(l.advanceFollowerTimers(healthCheckInterval)) != nil, l.followerStates()[0].GetCaughtUp()
		if want := has == 1; joins != want || caughtUp != want {
			t.Errorf("a follower with %d of 1 writes joins: %t, and has caught up: %t", has, joins, caughtUp)
		}
	}
}

// A learner that has caught up joins at the next check. A follower that was in sync before must
// first work without errors for a while.
func TestOnlyLearnersJoinWithoutDelay(t *testing.T) {
	t.Parallel()
	g := newLedRegion(t)
	for _, learner := range []bool{false, true} {
		l := newLeadership(g, g.replica.State())
		defer l.stop()
		l.followers[11] = newFollower(l, 11)
		l.config = &metasrvpb.RegionConfig{Replicas: []*metasrvpb.ReplicaConfig{{ReplicaId: 11, Learner: learner}}}
		if err := l.followers[11].applyResponse(sendResult{matched: true}, nil); err != nil {
			t.Fatal(err)
		}
		if joins := l.planInSyncChange(l.advanceFollowerTimers(healthCheckInterval)) != nil; joins != learner {
			t.Errorf("the replica is a learner: %t, and joins: %t", learner, joins)
		}
	}
}

// storeOneWrite stores a write in epoch 3, which is not known to be acknowledged.
func storeOneWrite(t *testing.T, g *region) {
	t.Helper()
	b := batch.New(testTable.GetSchema().GetColumns())
	if err := b.Append([]any{"x"}); err != nil {
		t.Fatal(err)
	}
	if _, err := g.replica.Append(t.Context(), 3, []store.Write{{ID: []byte("1"), Rows: b.Take()}}, true, 0); err != nil {
		t.Fatal(err)
	}
}
