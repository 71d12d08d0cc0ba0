package moves

import (
	"testing"
	"time"

	"github.com/metasrv/metasrv/scheduler/internal/clustertest"
)

// Node 2 is avoided, but no other node can take replicas. It must get one at a time, and none in
// the minute after it failed to create one.
func TestAvoidedNodeGetsOneReplicaAtATime(t *testing.T) {
	c, d := start(t)
	id := c.CreateTable("a", 2, 1)
	obs := d.observe(t.Context(), c.View(), nil)
	choose := func(number uint32) uint64 {
		t.Helper()
		region, err := obs.Region(clustertest.RegionID(id, number))
		if err != nil {
			t.Fatal(err)
		}
		to, _ := d.reserveTargetNode(obs, region, 0, nil)
		return to
	}
	d.RecordNodeFailure(2, "its disk is read-only", obs.Now)
	if first, second := choose(0), choose(1); first != 2 || second != 0 {
		t.Errorf("the replicas go to nodes %d and %d, want 2 and 0", first, second)
	}
	for ago, want := range map[time.Duration]uint64{time.Minute - time.Second: 0, time.Minute: 2} {
		beginRound(t, c, d)
		d.Tracker.NoteFailedCreation(2, obs.Now.Add(-ago))
		if got := choose(0); got != want {
			t.Errorf("%s after a failure, the replica goes to node %d, want %d", ago, got, want)
		}
	}
}
