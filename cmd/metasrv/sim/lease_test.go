package sim

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// With the default settings, the next metasrv leader takes over before a lease ends. The region
// accepts writes at all times, and its datanode never counts as dead.
func TestTakeoverIsFasterThanALease(t *testing.T) {
	s := withoutFaults(3, 3)
	s.detectsFailures = true
	inCluster(t, s, func(t *testing.T, c *cluster) {
		cl, err := client.New(client.Config{
			Endpoints: []string{c.members[0].grpc(), c.members[1].grpc(), c.members[2].grpc()}, DialOptions: c.dialOptions(),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = cl.Close() }()
		var report atomic.Pointer[client.HeartbeatReport]
		report.Store(&client.HeartbeatReport{})
		keeper := client.NewRegionKeeperWithClock(func() time.Duration { return time.Since(c.began) })
		task := client.NewHeartbeatTask(cl, client.HeartbeatConfig{
			Peer:     &metasrvpb.Peer{Id: 1, Addr: "10.0.1.1:4001"},
			NodeInfo: &metasrvpb.NodeInfo{Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, StorageUuid: "storage", KeepsLeases: true},
			Keeper:   keeper,
			Collect:  func(context.Context) (client.HeartbeatReport, error) { return *report.Load(), nil },
		})
		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() {
			if err := task.Run(ctx); err != nil {
				t.Error(err)
			}
		})
		time.Sleep(15 * time.Second) // the datanode is registered

		creation, err := cl.Router().Create(ctx, clienttest.HashTable("t", 1, 1))
		if err != nil {
			t.Fatal(err)
		}
		table := creation.GetTableRoutes()[0]
		r := table.GetRegionRoutes()[0]
		region := metasrv.RegionID(r.GetRegion().GetId())
		keeper.Lead(region, metasrv.ReplicaID(r.GetLeaderReplicaId()), r.GetLeaderEpoch())
		report.Store(&client.HeartbeatReport{RegionStats: []*metasrvpb.RegionStat{{
			RegionId: uint64(region), ReplicaId: r.GetLeaderReplicaId(), Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
			LeaderEpoch: r.GetLeaderEpoch(), ConfVersion: r.GetConfVersion() + 1, // the commit raises it
		}}})
		if _, err := cl.Catalog().CommitTable(ctx, &metasrvpb.CommitTableRequest{
			TableId: table.GetTable().GetId(), CreationToken: table.GetCreationToken(),
			Replicas: []*metasrvpb.CreatedReplica{{RegionId: uint64(region), ReplicaId: r.GetLeaderReplicaId(), NodeId: 1, Incarnation: task.Incarnation()}},
		}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second) // the region has its first lease

		leader := c.members[c.leader(0)]
		leader.busy.Lock()
		c.crash(leader)
		leader.busy.Unlock()
		running.Go(func() {
			for began := time.Now(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				w, err := keeper.BeginWrite(region)
				if err == nil {
					err = w.End()
				}
				if err != nil {
					t.Errorf("a write %s after the crash: %v", time.Since(began), err)
					return
				}
			}
		})
		for range 15 {
			resp, err := cl.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: 1})
			if err != nil || resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_DOWN {
				t.Fatalf("the datanode is %s, %v", resp.GetNode().GetState(), err)
			}
			time.Sleep(time.Second)
		}
	})
}
