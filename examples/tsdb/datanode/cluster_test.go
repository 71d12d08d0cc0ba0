package datanode_test

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/internal/devtools/membertest"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server"
)

// testCluster is a real metasrv member with datanodes, and a client of metasrv.
type testCluster struct {
	*client.Client
	nodes map[uint64]*node
}

// startMember starts the only member of a new cluster, and stops it at the end of the test.
func startMember(t *testing.T, addr string, prepare ...func(*server.Config)) (member *server.Server, stop func()) {
	t.Helper()
	cfg := membertest.Config(t, network(t), "127.0.0.1")
	cfg.GRPCAddr, cfg.RaftAddr, cfg.HTTPAddr = addr, freeAddr(), freeAddr()
	cfg.HeartbeatInterval, cfg.RegionLease = 100*time.Millisecond, 2*time.Second
	for _, f := range prepare {
		f(&cfg)
	}
	member = membertest.Open(t, cfg)
	stop = sync.OnceFunc(func() {
		if err := member.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(stop)
	return member, stop
}

func startClient(t *testing.T, addr string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Endpoints: []string{addr}, CallTimeout: time.Minute, DialOptions: dialOptions(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func startCluster(t *testing.T, datanodes int) *testCluster {
	t.Helper()
	addr := freeAddr()
	startMember(t, addr)
	cluster := &testCluster{Client: startClient(t, addr), nodes: map[uint64]*node{}}
	for i := range datanodes {
		cluster.nodes[uint64(i+1)] = start(t, datanode.Config{
			NodeID: metasrv.NodeID(i + 1), Listen: freeAddr(), Metasrv: []string{addr},
			DataDir: t.TempDir(), Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
		})
	}
	for _, n := range cluster.nodes {
		n.awaitServing(t)
	}
	return cluster
}

// awaitServing waits until the node knows that its data folder belongs to metasrv's cluster.
func (n *node) awaitServing(t *testing.T) {
	t.Helper()
	eventually(t, "registration", func() bool {
		_, err := n.DropRegion(t.Context(), &tsdbpb.DropRegionRequest{RegionId: 1, ReplicaId: 1})
		return err == nil
	})
}

var eventually = testwait.Poller{Timeout: time.Minute, Interval: 20 * time.Millisecond}.Until

func tableName(table string) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: "greptime", SchemaName: "public", TableName: table}
}

// plan reserves a table with two regions and two replicas of each region.
func (c *testCluster) plan(t *testing.T, table string, timeout time.Duration) (*metasrvpb.TableRoute, []*metasrvpb.Peer) {
	t.Helper()
	response, err := c.Router().Create(t.Context(), &metasrvpb.CreateRequest{
		TableName: tableName(table), Schema: schema("host", "t"), Replicas: 2,
		CreationTimeoutMs: uint64(timeout.Milliseconds()),
		PartitionRule: &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{
			Hash: &metasrvpb.HashRule{Columns: []string{"host"}, Partitions: 2}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	return response.GetTableRoutes()[0], response.GetPeers()
}

// definitions returns the requests that create the planned replicas, as a frontend sends them.
// nodes has the node id for each request.
func definitions(route *metasrvpb.TableRoute, peers []*metasrvpb.Peer) (nodes []uint64, all []*tsdbpb.CreateRegionRequest) {
	for _, r := range route.GetRegionRoutes() {
		replicas := []*tsdbpb.ReplicaPeer{{ReplicaId: r.GetLeaderReplicaId(), Peer: peers[r.GetLeaderPeerIndex()]}}
		for i, index := range r.GetFollowerPeerIndexes() {
			replicas = append(replicas, &tsdbpb.ReplicaPeer{ReplicaId: r.GetFollowerReplicaIds()[i], Peer: peers[index]})
		}
		for i, own := range replicas {
			d := &tsdbpb.CreateRegionRequest{
				Route: &tsdbpb.Route{RegionId: r.GetRegion().GetId(), ReplicaId: own.GetReplicaId(),
					LeaderEpoch: r.GetLeaderEpoch(), RouteVersion: route.GetRouteVersion()},
				ConfVersion: r.GetConfVersion(), Role: follower, Schema: schema("host", "t"),
				TableName: route.GetTable().GetTableName(), LeaderReplicaId: r.GetLeaderReplicaId(),
			}
			if i == 0 {
				d.Role = leader
			}
			for j, other := range replicas {
				if i != j {
					d.Peers = append(d.Peers, other)
				}
			}
			nodes, all = append(nodes, own.GetPeer().GetId()), append(all, d)
		}
	}
	return nodes, all
}

func (c *testCluster) replicas(t *testing.T) int {
	t.Helper()
	sum := 0
	for _, n := range c.nodes {
		s, err := n.Status(t.Context(), &tsdbpb.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		sum += len(s.GetReplicas())
	}
	return sum
}

// TestTableLife creates and commits a table with a real member. Then it writes to the leader, reads
// from the follower, and drops the table.
func TestTableLife(t *testing.T) { simulated(t, testTableLife) }

func testTableLife(t *testing.T) {
	c := startCluster(t, 2)
	planned, peers := c.plan(t, "cpu", 0)
	nodes, all := definitions(planned, peers)
	commit := &metasrvpb.CommitTableRequest{TableId: planned.GetTable().GetId(), CreationToken: planned.GetCreationToken()}
	for i, d := range all {
		r, err := c.nodes[nodes[i]].CreateRegion(t.Context(), d)
		if err != nil {
			t.Fatal(err)
		}
		commit.Replicas = append(commit.Replicas, &metasrvpb.CreatedReplica{RegionId: d.GetRoute().GetRegionId(),
			ReplicaId: d.GetRoute().GetReplicaId(), NodeId: nodes[i], Incarnation: r.GetIncarnation()})
	}
	if _, err := c.Catalog().CommitTable(t.Context(), commit); err != nil {
		t.Fatal(err)
	}
	response, err := c.Router().Route(t.Context(), &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName("cpu")}})
	if err != nil {
		t.Fatal(err)
	}
	routed := response.GetTableRoutes()[0]
	for i, r := range routed.GetRegionRoutes() {
		route := &tsdbpb.Route{RegionId: r.GetRegion().GetId(), ReplicaId: r.GetLeaderReplicaId(),
			LeaderEpoch: r.GetLeaderEpoch(), RouteVersion: routed.GetRouteVersion()}
		first := c.nodes[response.GetPeers()[r.GetLeaderPeerIndex()].GetId()]
		eventually(t, "a write", func() bool { // until the node has a lease
			_, err := first.Write(t.Context(), &tsdbpb.WriteRequest{Route: route, WriteId: fmt.Append(nil, i), Rows: rows(t, row(i, 1))})
			if err != nil && status.Code(err) != codes.Unavailable {
				t.Fatal(err)
			}
			return err == nil
		})
		route.ReplicaId = r.GetFollowerReplicaIds()[0]
		second := c.nodes[response.GetPeers()[r.GetFollowerPeerIndexes()[0]].GetId()]
		got, err := second.query(t, &tsdbpb.QueryRequest{Route: route, Columns: []string{"t"}})
		if err != nil || len(got) != 1 || got[0][0] != int64(i) {
			t.Errorf("region %d: follower has %v, %v", i, got, err)
		}
	}
	if _, err := c.Router().Delete(t.Context(), &metasrvpb.DeleteRequest{TableName: tableName("cpu")}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "replicas dropped", func() bool { return c.replicas(t) == 0 })
}

// TestAbortedCreate checks that the replicas of an uncommitted table are dropped at the deadline.
// Replicas that are created after the deadline are dropped, too.
func TestAbortedCreate(t *testing.T) { simulated(t, testAbortedCreate) }

func testAbortedCreate(t *testing.T) {
	c := startCluster(t, 2)
	planned, peers := c.plan(t, "cpu", 500*time.Millisecond)
	nodes, all := definitions(planned, peers)
	if _, err := c.nodes[nodes[0]].CreateRegion(t.Context(), all[0]); err != nil {
		t.Fatal(err)
	}
	eventually(t, "replica dropped at the deadline", func() bool { return c.replicas(t) == 0 })
	if _, err := c.nodes[nodes[1]].CreateRegion(t.Context(), all[1]); err != nil {
		t.Fatal(err)
	}
	eventually(t, "late replica dropped", func() bool { return c.replicas(t) == 0 })
}

// TestOtherCluster replaces metasrv by a new cluster, which assigns the same ids again. A datanode
// with data of the former cluster must not join it, whether the datanode keeps running or
// restarts. A datanode with an empty folder serves.
func TestOtherCluster(t *testing.T) { simulated(t, testOtherCluster) }

func testOtherCluster(t *testing.T) {
	addr := freeAddr()
	_, stop := startMember(t, addr)
	config := datanode.Config{
		NodeID: 1, Listen: freeAddr(), Metasrv: []string{addr}, DataDir: t.TempDir(),
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	n := start(t, config)
	n.awaitServing(t)
	createAll(t, schema("host", "t"), n)
	first := clusterID(t, addr)
	stop()
	startMember(t, addr)
	second := clusterID(t, addr)

	want := fmt.Sprintf("data folder %s belongs to cluster %d, but metasrv at %s belongs to cluster %d, not to cluster %[2]d. Keep this folder",
		config.DataDir, first, addr, second)
	for i, process := range []string{"went on", "started again"} {
		if i > 0 {
			n = start(t, config)
		}
		err := <-n.ended
		if !errors.Is(err, metasrv.ErrClusterMismatch) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", process, err, want)
		}
		n.ended <- nil
	}
	nodes, err := startClient(t, addr).Cluster().ListNodes(t.Context(), &metasrvpb.ListNodesRequest{})
	if err != nil || len(nodes.GetNodes()) != 0 {
		t.Errorf("the other cluster knows the nodes %v, %v", nodes.GetNodes(), err)
	}
	config.DataDir = t.TempDir()
	n = start(t, config)
	n.awaitServing(t)
	createAll(t, schema("host", "t"), n)
}

// An unattended datanode outlasts an empty cluster, and brings its replica to its rebuilt cluster.
func TestOwnClusterReturns(t *testing.T) {
	for name, restarts := range map[string]bool{"running": false, "starting": true} {
		t.Run(name, func(t *testing.T) { simulated(t, func(t *testing.T) { testOwnClusterReturns(t, restarts) }) })
	}
}

func testOwnClusterReturns(t *testing.T, restarts bool) {
	addr := freeAddr()
	_, stop := startMember(t, addr)
	config := datanode.Config{NodeID: 1, Listen: freeAddr(), Metasrv: []string{addr}, DataDir: t.TempDir()}
	config.Startup.AutoID = true
	n := start(t, config)
	n.awaitServing(t)
	createAll(t, schema("host", "t"), n)
	own := clusterID(t, addr)
	stop()
	_, stop = startMember(t, addr)
	if restarts {
		n.stop(t)
		start(t, config)
	}
	time.Sleep(time.Minute)
	stop()
	startMember(t, addr, func(cfg *server.Config) {
		if _, err := server.Rebuild(cfg, own); err != nil {
			t.Fatal(err)
		}
	})
	c := startClient(t, addr)
	eventually(t, "the datanode reports its replica", func() bool {
		resp, _ := c.Cluster().GetNode(t.Context(), &metasrvpb.GetNodeRequest{NodeId: 1})
		return resp.GetNode().GetReportedReplicas() == 1
	})
}

// clusterID repeats the request until the member knows its cluster id.
func clusterID(t *testing.T, addr string) (id uint64) {
	t.Helper()
	c := startClient(t, addr)
	eventually(t, "cluster id", func() bool {
		resp, err := c.Heartbeat().AskLeader(t.Context(), &metasrvpb.AskLeaderRequest{})
		id = resp.GetHeader().GetClusterId()
		return err == nil && id != 0
	})
	return id
}

// TestClusterUnknown checks that a datanode serves no replicas before it has heard from metasrv.
// Until then, it can't know what the ids in requests mean.
func TestClusterUnknown(t *testing.T) { simulated(t, testClusterUnknown) }

func testClusterUnknown(t *testing.T) {
	m := startMetasrv(t)
	nodes := startAll(t, m, 2)
	createAll(t, schema("host", "t"), nodes...)
	for i, n := range nodes {
		n.config.Metasrv = []string{"127.0.0.1:1"}
		nodes[i] = n.restart(t)
	}
	d := &tsdbpb.DropRegionRequest{RegionId: uint64(region), ReplicaId: 10, LeaderEpoch: 9}
	for name, request := range map[string]func() error{
		"create": func() error {
			_, err := nodes[0].CreateRegion(t.Context(), &tsdbpb.CreateRegionRequest{Route: route(0)})
			return err
		},
		"drop": func() error { _, err := nodes[0].DropRegion(t.Context(), d); return err },
		"write": func() error {
			_, err := nodes[0].Write(t.Context(), &tsdbpb.WriteRequest{Route: route(0), WriteId: []byte("1"), Rows: rows(t, row(1, 1))})
			return err
		},
		"replicate": func() error {
			_, err := nodes[1].Replicate(t.Context(), &tsdbpb.ReplicateRequest{Route: route(1)})
			return err
		},
		"query": func() error {
			_, err := nodes[1].query(t, &tsdbpb.QueryRequest{Route: route(1), Columns: []string{"t"}})
			return err
		},
	} {
		if err := request(); status.Code(err) != codes.Unavailable {
			t.Errorf("%s: %v, want UNAVAILABLE", name, err)
		}
	}
	if s, err := nodes[0].Status(t.Context(), &tsdbpb.StatusRequest{}); err != nil || len(s.GetReplicas()) != 1 {
		t.Errorf("status: %v, %v", s, err)
	}
	serves := func(service string) bool {
		resp, _ := healthpb.NewHealthClient(nodes[0].conn).Check(t.Context(), &healthpb.HealthCheckRequest{Service: service})
		return resp.GetStatus() == healthpb.HealthCheckResponse_SERVING
	}
	if process, service := serves(""), serves("tsdb.v1.Datanode"); !process || service {
		t.Errorf("health checks: the process serves: %t, the service serves: %t; want only the process", process, service)
	}
	for i, n := range nodes { // start all nodes, because the region leader waits for its follower
		n.config.Metasrv = []string{m.addr}
		nodes[i] = n.restart(t)
	}
	eventually(t, "rows from the node that has a lease again", func() bool {
		_, err := nodes[0].query(t, &tsdbpb.QueryRequest{Route: route(0), Columns: []string{"t"}})
		return err == nil && serves("tsdb.v1.Datanode")
	})
}

// TestClusterNotNoted checks that a datanode doesn't serve its folder if it can't store the cluster
// id.
func TestClusterNotNoted(t *testing.T) { simulated(t, testClusterNotNoted) }

func testClusterNotNoted(t *testing.T) {
	m := startMetasrv(t)
	c := config(t, m, 1)
	c.Metasrv = []string{"127.0.0.1:1"}
	start(t, c).stop(t)
	if err := os.Mkdir(filepath.Join(c.DataDir, "node.json.tmp"), 0o750); err != nil {
		t.Fatal(err)
	}
	c.Metasrv = []string{m.addr}
	n := start(t, c)
	if err := <-n.ended; err == nil || !strings.Contains(err.Error(), "node.json") {
		t.Errorf("%v, want an error naming node.json", err)
	}
	n.ended <- nil
}
