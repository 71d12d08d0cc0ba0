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
	g := newLedRegion(t)
	g.lead()
	l := g.leadership()
	l.mu.Lock()
	l.took, l.last = 5*time.Minute, 1
	f := newFollower(l, 11)
	f.peer, f.inSync = &metasrvpb.Peer{Id: 2}, true
	l.followers[f.id] = f
	l.mu.Unlock()
	for passed := time.Duration(0); passed < 15*time.Second; passed += watchInterval {
		if l.plan(l.age(watchInterval)) != nil {
			return
		}
	}
	t.Error("the follower is still in the in-sync set after 15 s, when frontends have given up")
}

// TestFollowersNeedWhatANewLeaderHas checks reads from a follower after an election. The new leader
// doesn't know which of its writes were acknowledged. So the follower needs all of them before it
// answers queries.
func TestFollowersNeedWhatANewLeaderHas(t *testing.T) {
	g := newLedRegion(t)
	b := batch.New(testTable.GetSchema().GetColumns())
	if err := b.Append([]any{"x"}); err != nil {
		t.Fatal(err)
	}
	if _, err := g.replica.Append(t.Context(), 3, []store.Write{{ID: []byte("1"), Rows: b.Take()}}, true, 0); err != nil {
		t.Fatal(err)
	}
	l := newLeadership(g, g.replica.State())
	defer l.stop()
	if seq := l.acknowledgedSeq(); seq != 1 {
		t.Errorf("followers need the writes up to %d, want 1", seq)
	}
}
