package datanode_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// The hosts h00 to h99 have a row each. Requests, if there are any, are for h90 and h91.
func TestDefaultSplitPoint(t *testing.T) {
	for load, want := range map[string]string{"none": "'h50'", "scans": "'h50'", "writes": "'h91'", "reads": "'h91'"} {
		t.Run(load, func(t *testing.T) { simulated(t, func(t *testing.T) { testDefaultSplitPoint(t, load, want) }) })
	}
}

func testDefaultSplitPoint(t *testing.T, load, want string) {
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	c, ctx := startCluster(t, 1), t.Context()
	created, err := c.Router().Create(ctx, &metasrvpb.CreateRequest{TableName: tableName("cpu"), Schema: schema("host"), Replicas: 1})
	if err != nil {
		t.Fatal(err)
	}
	planned := created.GetTableRoutes()[0]
	_, all := definitions(planned, created.GetPeers())
	n, route := c.nodes[1], all[0].GetRoute()
	replica, err := n.CreateRegion(ctx, all[0])
	check(replica, err)
	check(c.Catalog().CommitTable(ctx, &metasrvpb.CommitTableRequest{TableId: planned.GetTable().GetId(), CreationToken: planned.GetCreationToken(),
		Replicas: []*metasrvpb.CreatedReplica{{RegionId: route.GetRegionId(), ReplicaId: route.GetReplicaId(), NodeId: 1, Incarnation: replica.GetIncarnation()}}}))
	var hosts [][]any
	for i := range 100 {
		hosts = append(hosts, []any{fmt.Sprintf("h%02d", i), int64(0), 1.0})
	}
	eventually(t, "a write", func() bool {
		_, err := n.Write(ctx, &tsdbpb.WriteRequest{Route: route, WriteId: []byte("all"), Rows: rows(t, hosts...)})
		return err == nil
	})

	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(func() {
		for i := range 30 {
			time.Sleep(10 * time.Millisecond)
			switch host := hosts[90+i%2]; load {
			case "writes":
				check(n.Write(ctx, &tsdbpb.WriteRequest{Route: route, WriteId: fmt.Append(nil, i), Rows: rows(t, host)}))
			case "scans":
				check(n.query(t, &tsdbpb.QueryRequest{Route: route, Columns: []string{"t"}}))
			case "reads":
				check(n.query(t, &tsdbpb.QueryRequest{Route: route, Columns: []string{"t"}, Filters: []*tsdbpb.Filter{
					{Column: "host", Comparison: tsdbpb.Comparison_COMPARISON_EQ, Values: []*metasrvpb.Value{partition.String(host[0].(string)).Proto()}},
				}}))
			}
		}
	})
	started, err := c.Cluster().StartProcedure(ctx, &metasrvpb.StartProcedureRequest{Procedure: &metasrvpb.StartProcedureRequest_SplitRegion{
		SplitRegion: &metasrvpb.SplitRegion{RegionId: route.GetRegionId()},
	}})
	if at := started.GetProcedure().GetSplitAt(); at != want {
		t.Errorf("split at %s (%v), want %s", at, err, want)
	}
}
