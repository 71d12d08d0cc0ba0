package heartbeat

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

func (c *cluster) storeWatermarks(t testing.TB, cmd *storagepb.StoreWatermarks) {
	t.Helper()
	if _, err := c.Node.Propose(t.Context(), state.Proposal{Kind: storagepb.CommandKind_COMMAND_KIND_STORE_WATERMARKS, Payload: cmd}); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) changedWatermarks(t testing.TB, limit int) *storagepb.StoreWatermarks {
	t.Helper()
	cmd, _, err := c.tracker.ChangedWatermarks(c.View(), limit)
	if err != nil {
		t.Fatal(err)
	}
	return cmd
}

// withLogs gives each replica a log of the given length.
func withLogs(stats []*metasrvpb.RegionStat, length uint64) []*metasrvpb.RegionStat {
	for _, s := range stats {
		s.LogEpoch, s.LogSequence, s.ApproximateRows = 1, length, length
	}
	return stats
}

// Otherwise each change of the metasrv leader would need the lists of all nodes.
func TestDigestIsEnoughForTheProcessOfTheStoredWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := clusterAfterLeaderChange(t)
		stats := withLogs(twoTableStats(), 9)
		mustBeat(t, s, leaseBeat(1, stats...))
		c.storeWatermarks(t, c.changedWatermarks(t, 10))
		c.lead(t, 3)
		wantLease(t, mustBeat(t, c.session(t), digestOnlyBeat(1, stats...)))
		if cmd := c.changedWatermarks(t, 10); cmd != nil {
			t.Errorf("a digest has changed the watermarks to %v", cmd)
		}
	})
}

func TestNodesTakeTurnsInStoringWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, sessions := newCluster(t), map[uint64]*Session{}
		for id := uint64(1); id <= 3; id++ {
			req := firstBeat(id, id)
			req.RegionStats, sessions[id] = withLogs(regionStats(2), 9), c.session(t)
			mustBeat(t, sessions[id], req)
		}
		next := func() uint64 {
			time.Sleep(time.Second)
			nodes := c.changedWatermarks(t, 2).GetNodes()
			if len(nodes) != 1 {
				t.Fatalf("the limit allows one node, but got %v", nodes)
			}
			return nodes[0].NodeId
		}
		order := []uint64{next(), next(), next()}
		if !slices.Equal(slices.Sorted(slices.Values(order)), []uint64{1, 2, 3}) {
			t.Errorf("the order is %v", order)
		}
		sessions[order[2]].Close()
		if got := next(); got != order[2] {
			t.Errorf("node %d comes before node %d, which has gone away", got, order[2])
		}
	})
}

// BenchmarkStoreWatermarks measures one round of the metasrv leader, with 4,000 changed replicas.
func BenchmarkStoreWatermarks(b *testing.B) {
	const replicas = 4000
	c, req := newCluster(b), firstBeat(1, 1)
	req.RegionStats = withLogs(regionStats(replicas), 10_000_000)
	mustBeat(b, c.session(b), req)
	var cmd *storagepb.StoreWatermarks
	for b.Loop() {
		cmd = c.changedWatermarks(b, replicas)
		cmd.Nodes[0].Replicas[replicas-1].LogSequence-- // so that the next round finds a change
		c.storeWatermarks(b, cmd)
	}
	b.ReportMetric(float64(proto.Size(cmd))/replicas, "bytes/replica")
}
