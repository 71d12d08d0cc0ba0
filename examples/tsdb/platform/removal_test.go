package main

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/certs/certstest"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/clienttest"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/memnet"
	"github.com/metasrv/metasrv/server"
)

// idleDatanode only sends heartbeats. It has an ordinal, and reports no disk that could be full.
type idleDatanode struct {
	*client.HeartbeatTask
	replica atomic.Pointer[metasrvpb.RegionStat]
}

func newIdleDatanode(c *client.Client, id uint64) *idleDatanode {
	d := &idleDatanode{}
	d.HeartbeatTask = client.NewHeartbeatTask(c, client.HeartbeatConfig{
		Peer: &metasrvpb.Peer{Id: id, Addr: fmt.Sprint("127.0.0.1:", id)},
		NodeInfo: &metasrvpb.NodeInfo{
			Role: metasrvpb.NodeRole_NODE_ROLE_DATANODE, Labels: map[string]string{"ordinal": fmt.Sprint(id - 1)},
			Capacity: &metasrvpb.Capacity{RcusPerSecond: 1000, WcusPerSecond: 1000},
		},
		Collect: func(context.Context) (client.HeartbeatReport, error) {
			report := client.HeartbeatReport{NodeStat: &metasrvpb.NodeStat{}}
			if r := d.replica.Load(); r != nil {
				report.RegionStats = append(report.RegionStats, r)
			}
			return report, nil
		},
	})
	return d
}

// createTable creates a table with one replica, on the only datanode. A cluster without replicas
// has no forecast.
func (d *idleDatanode) createTable(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	created, err := c.Router().Create(ctx, clienttest.HashTable("cpu", 1, 1))
	if err != nil {
		t.Fatal(err)
	}
	table := created.GetTableRoutes()[0]
	region := table.GetRegionRoutes()[0]
	id, replica := region.GetRegion().GetId(), region.GetLeaderReplicaId()
	if _, err := c.Catalog().CommitTable(ctx, &metasrvpb.CommitTableRequest{
		TableId: table.GetTable().GetId(), CreationToken: table.GetCreationToken(),
		Replicas: []*metasrvpb.CreatedReplica{{RegionId: id, ReplicaId: replica, NodeId: created.GetPeers()[0].GetId(), Incarnation: d.Incarnation()}},
	}); err != nil {
		t.Fatal(err)
	}
	d.replica.Store(&metasrvpb.RegionStat{
		RegionId: id, ReplicaId: replica, Role: metasrvpb.ReplicaRole_REPLICA_ROLE_LEADER,
		LeaderEpoch: region.GetLeaderEpoch(), ConfVersion: region.GetConfVersion(),
	})
}

// metasrv itself advises to remove the last of four idle datanodes, sends the event, and checks the
// advice again when the platform accepts it. That needs a minute of recorded load, so the time and
// the network are simulated.
func TestRemovalIsDelivered(t *testing.T) { synctest.Test(t, removalIsDelivered) }

func removalIsDelivered(t *testing.T) {
	const platformAddr = "127.0.0.1:80"
	host := new(memnet.Net).Host(platformAddr)
	listener, err := host.Listen(platformAddr)
	if err != nil {
		t.Fatal(err)
	}
	nodes := &fakeDatanodes{}
	r := receiverOf(t, nodes)
	platform := &httptest.Server{Listener: listener, Config: &http.Server{Handler: r, ReadHeaderTimeout: time.Minute}}
	platform.Start()
	defer platform.Close()
	_, c := startMetasrv(t, platform.URL, certstest.New(t), func(cfg *server.Config, admin *client.Config) {
		cfg.LoadWindow = 10 * time.Second
		cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = "127.0.0.1:3002", "127.0.0.1:3003", "127.0.0.1:3004"
		cfg.Network, cfg.Listen, cfg.DialPlatform = host, host.Listen, host.Dial
		admin.DialOptions = []grpc.DialOption{grpc.WithContextDialer(host.Dial)}
	})
	r.scheduler = c.Scheduler()

	var datanodes sync.WaitGroup
	defer datanodes.Wait()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	for id := range uint64(4) {
		d := newIdleDatanode(c, id+1)
		datanodes.Go(func() {
			if err := d.Run(ctx); ctx.Err() == nil {
				t.Errorf("the heartbeats of datanode %d have ended: %v", id+1, err)
			}
		})
		if id == 0 {
			eventually(t, "the first datanode is live", func() bool {
				resp, _ := c.Cluster().GetNode(ctx, &metasrvpb.GetNodeRequest{NodeId: 1})
				return resp.GetNode().GetState() == metasrvpb.NodeState_NODE_STATE_LIVE && d.Incarnation() != 0
			})
			d.createTable(ctx, t, c)
		}
	}
	for _, change := range []*metasrvpb.ConfigureSchedulerRequest{
		{Change: &metasrvpb.ConfigureSchedulerRequest_Limits{Limits: &metasrvpb.SchedulerLimits{
			RemoveNodePastMs: proto.Uint64(60_000), RemoveNodeRestMs: proto.Uint64(1),
		}}},
		{Change: &metasrvpb.ConfigureSchedulerRequest_Policy{Policy: &metasrvpb.PolicySetting{
			Policy: metasrvpb.SchedulerPolicy_SCHEDULER_POLICY_CAPACITY, Mode: metasrvpb.PolicyMode_POLICY_MODE_AUTO,
		}}},
	} {
		if _, err := c.Scheduler().ConfigureScheduler(ctx, change); err != nil {
			t.Fatal(err)
		}
	}
	var d *metasrvpb.Decision
	eventually(t, "the first decision has ended", func() bool {
		resp, err := c.Scheduler().GetDecision(ctx, &metasrvpb.GetDecisionRequest{DecisionId: 1})
		d = resp.GetDecision()
		return err == nil && d.GetEndedAtMs() != 0
	})
	if d.Kind != metasrvpb.DecisionKind_DECISION_KIND_REMOVE_NODE || d.State != metasrvpb.DecisionState_DECISION_STATE_DONE {
		t.Errorf("the decision is %v", d)
	}
	nodes.mu.Lock()
	defer nodes.mu.Unlock()
	if len(nodes.started) > 0 || !slices.Equal(nodes.removed, []uint64{4}) {
		t.Errorf("datanodes %v were started and %v removed, want only 4 removed", nodes.started, nodes.removed)
	}
}
