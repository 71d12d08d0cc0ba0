package datanode_test

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/status"

	tableschema "github.com/metasrv/metasrv/catalog/schema"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// changedSchema returns version 2 of the test table, in which the column v is named w.
func changedSchema() *metasrvpb.TableSchema {
	s := schema("host", "t")
	for i, c := range s.Columns {
		c.Id, c.OriginalName = uint64(i+1), c.Name
	}
	s.Columns[2].Name, s.Version, s.MinVersion, s.MinRouteVersion, s.LastColumnId = "w", 2, 2, 6, 3
	return s
}

func (m *metasrvScript) setSchema(node uint64, s *metasrvpb.TableSchema) {
	m.tell(node, &metasrvpb.Instruction{Instruction: &metasrvpb.Instruction_SetSchema{
		SetSchema: &metasrvpb.SetSchema{TableId: uint64(region.Table()), TableName: tableName("cpu"), Schema: s},
	}})
}

// readW returns the column w of the i-th node, as a frontend with changedSchema reads it.
func (n *node) readW(t *testing.T, i int) string {
	r := route(i)
	r.SchemaVersion = 2
	got, err := n.query(t, &tsdbpb.QueryRequest{Route: r, Columns: []string{"w"}})
	if err != nil {
		return status.Code(err).String()
	}
	return fmt.Sprint(got)
}

// TestSchemaArrivesLate lets frontends learn of a change first. Then metasrv tells only the leader.
func TestSchemaArrivesLate(t *testing.T) { simulated(t, testSchemaArrivesLate) }

func testSchemaArrivesLate(t *testing.T) {
	m := startMetasrv(t)
	nodes := startAll(t, m, 2)
	createAll(t, schema("host", "t"), nodes...)
	nodes[0].mustWrite(t, "before", row(1, 1))
	for i, n := range nodes {
		if got := n.readW(t, i); got != "Unavailable" {
			t.Errorf("node %d without the schema: %s", i+1, got)
		}
	}
	time.AfterFunc(time.Second, func() { m.setSchema(1, changedSchema()) })
	released := &tsdbpb.WriteRequest{Route: route(0), WriteId: []byte("after"), Rows: rows(t, row(2, 2))}
	released.Route.RouteVersion, released.Rows.Columns[2].Name = 6, "w"
	if _, err := nodes[0].Write(t.Context(), released); err != nil {
		t.Fatalf("a write without a schema version: %v", err)
	}
	if _, err := nodes[0].write(t, "stale", row(3, 3)); !isInvalidRoute(err) {
		t.Errorf("a write with the old name: %v", err)
	}
	nodes[1] = nodes[1].restart(t)
	eventually(t, "the follower has both rows", func() bool { return nodes[1].readW(t, 1) == "[[1] [2]]" })
}

// TestExpiryNeedsALease lets a row grow old while its node can't know the current time to live.
func TestExpiryNeedsALease(t *testing.T) { simulated(t, testExpiryNeedsALease) }

func testExpiryNeedsALease(t *testing.T) {
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	addr := freeAddr()
	_, stopMetasrv := startMember(t, addr)
	c, n := startClient(t, addr), start(t, config(t, &metasrvScript{addr: addr}, 1))
	s := schema("host", "t")
	must(nil, tableschema.SetTTL(s, "1s"))
	var plan *metasrvpb.RouteResponse
	eventually(t, "a datanode with the ability", func() bool {
		plan, _ = c.Router().Create(t.Context(), &metasrvpb.CreateRequest{TableName: tableName("cpu"), Schema: s})
		return plan != nil
	})
	n.awaitServing(t)
	planned := plan.GetTableRoutes()[0]
	_, all := definitions(planned, plan.GetPeers())
	all[0].Table = planned.GetTable()
	r := all[0].GetRoute()
	created, err := n.CreateRegion(t.Context(), all[0])
	must(nil, err)
	must(c.Catalog().CommitTable(t.Context(), &metasrvpb.CommitTableRequest{
		TableId: planned.GetTable().GetId(), CreationToken: planned.GetCreationToken(),
		Replicas: []*metasrvpb.CreatedReplica{{RegionId: r.GetRegionId(), ReplicaId: r.GetReplicaId(), NodeId: 1, Incarnation: created.GetIncarnation()}},
	}))
	writeOldRow := func(when string, want int) {
		must(n.Write(t.Context(), &tsdbpb.WriteRequest{Route: r, WriteId: []byte(when), Rows: rows(t, row(1, 1))}))
		time.Sleep(4 * time.Second)
		if left, err := n.query(t, &tsdbpb.QueryRequest{Route: r}); err != nil || len(left) != want {
			t.Errorf("%s: %d rows are left, want %d: %v", when, len(left), want, err)
		}
	}
	n.awaitLease(t, r.GetRegionId())
	writeOldRow("with a lease", 0)
	stopMetasrv()
	n.awaitNoLease(t)
	writeOldRow("without a lease", 1)
}
