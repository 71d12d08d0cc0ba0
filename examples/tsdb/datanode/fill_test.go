package datanode_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// TestSplitOfASingleReplica splits a region without a log, and moves one half to another node.
// The half must keep its row and the write id, and the journal must have the write once.
func TestSplitOfASingleReplica(t *testing.T) { simulated(t, testSplitOfASingleReplica) }

func testSplitOfASingleReplica(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c, ctx, journal := startCluster(t, 2), t.Context(), filepath.Join(t.TempDir(), "journal")
	for id, n := range c.nodes {
		n.config.Journal = journal
		c.nodes[id] = n.restart(t)
		c.nodes[id].awaitServing(t)
	}
	created, err := c.Router().Create(ctx, &metasrvpb.CreateRequest{TableName: tableName("cpu"), Schema: schema("host", "t"), Replicas: 1})
	must(err)
	plan := created.GetTableRoutes()[0]
	nodes, all := definitions(plan, created.GetPeers())
	all[0].Table = nil // released frontends send only the name and the schema
	route, home := all[0].GetRoute(), nodes[0]
	replica, err := c.nodes[home].CreateRegion(ctx, all[0])
	must(err)
	_, err = c.Catalog().CommitTable(ctx, &metasrvpb.CommitTableRequest{TableId: plan.GetTable().GetId(), CreationToken: plan.GetCreationToken(),
		Replicas: []*metasrvpb.CreatedReplica{{RegionId: route.RegionId, ReplicaId: route.ReplicaId, NodeId: home, Incarnation: replica.GetIncarnation()}}})
	must(err)
	// write sends a request to the first region, and updates route and home.
	write := func(request *tsdbpb.WriteRequest, repeated bool) {
		t.Helper()
		resp, err := c.Router().Route(ctx, &metasrvpb.RouteRequest{TableNames: []*metasrvpb.TableName{tableName("cpu")}})
		must(err)
		nodes, all := definitions(resp.GetTableRoutes()[0], resp.GetPeers())
		route, home, request.Route = all[0].GetRoute(), nodes[0], all[0].GetRoute()
		c.nodes[home].awaitLease(t, route.RegionId)
		if got, err := c.nodes[home].Write(ctx, request); err != nil || got.GetRepeatedWrite() != repeated {
			t.Fatalf("write %s: %v, %v", request.WriteId, got, err)
		}
	}
	whole := []byte("whole")
	write(&tsdbpb.WriteRequest{WriteId: whole, Rows: rows(t, row(1, 1), row(9, 1))}, false)

	split, err := c.SplitRegion(ctx, metasrv.RegionID(route.RegionId), partition.String("a"), partition.Timestamp(5))
	must(err)
	must(c.AwaitProcedure(ctx, split))
	part := &tsdbpb.WriteRequest{WriteId: []byte("part"), EarlierWriteIds: [][]byte{whole}, Rows: rows(t, row(1, 2))}
	write(part, true)

	move, err := c.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_MigrateRegion{
		MigrateRegion: &metasrvpb.MigrateRegion{RegionId: route.RegionId, FromNodeId: home, ToNodeId: 3 - home},
	}})
	must(err)
	must(c.AwaitProcedure(ctx, move.GetProcedure()))
	write(part, true)
	if got, err := c.nodes[home].query(t, &tsdbpb.QueryRequest{Route: route, Columns: []string{"v"}}); len(got) != 1 || got[0][0] != 1.0 {
		t.Errorf("the first half has %v, %v", got, err)
	}
	if text, err := os.ReadFile(journal); strings.Count(string(text), "ack ") != 1 {
		t.Errorf("the journal has %q, %v", text, err)
	}
	part.EarlierWriteIds = make([][]byte, 65)
	if _, err := c.nodes[home].Write(ctx, part); status.Code(err) != codes.InvalidArgument {
		t.Errorf("65 earlier ids: %v", err)
	}
}
