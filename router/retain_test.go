package router_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
)

const (
	undropTable = storagepb.CommandKind_COMMAND_KIND_UNDROP_TABLE
	purgeTable  = storagepb.CommandKind_COMMAND_KIND_PURGE_TABLE
)

// mustApply is like must, for commands that return no table.
func (c *cluster) mustApply(kind storagepb.CommandKind, payload proto.Message) {
	if _, err := c.Propose(context.Background(), state.Proposal{Kind: kind, Payload: payload}); err != nil {
		c.t.Fatalf("%s: %v", kind, err)
	}
}

// retain drops a table with a retention of a minute.
func (c *cluster) retain(table string) router.Record {
	c.mustApply(storagepb.CommandKind_COMMAND_KIND_CONFIGURE_CLUSTER, &storagepb.ConfigureCluster{Change: &storagepb.ConfigureCluster_DropRetentionMs{DropRetentionMs: 60_000}})
	return c.must(storagepb.CommandKind_COMMAND_KIND_DROP_TABLE, &storagepb.DropTable{Name: tableName(table), Retain: true})
}

func TestLatePurgeSparesAnUndroppedTable(t *testing.T) {
	c := newCluster(t)
	c.public("t", 1, 1)
	expiry := &storagepb.PurgeTable{TableId: c.retain("t").Table.Id, IfExpired: true}
	c.Advance(time.Minute)
	c.must(undropTable, &storagepb.UndropTable{Name: tableName("t")})
	c.refuse(metasrv.ErrTableNotFound, purgeTable, expiry)
	c.retain("t")
	c.refuse(metasrv.ErrTableNotFound, purgeTable, expiry)
	c.Advance(time.Minute)
	c.must(purgeTable, expiry)
	c.refuse(metasrv.ErrTableNotFound, undropTable, &storagepb.UndropTable{TableId: expiry.TableId})
}

func TestRetainedTablesArePagedByID(t *testing.T) {
	c := newCluster(t)
	first := c.public("first", 1, 1).Table.Id
	for _, name := range []string{"z", "public", "a"} {
		c.public(name, 1, 1)
	}
	for _, name := range []string{"a", "first", "z"} {
		c.retain(name)
		c.Advance(time.Second)
	}
	var got []string
	for table, err := range catalog.RetainedAfter(c.View(), metasrv.TableID(first)) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, table.Name.Table)
	}
	if want := []string{"z", "a"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestUndropCreatesTheSchemaAgain(t *testing.T) {
	c, name := newCluster(t), named("t")
	before := c.public("t", 1, 1)
	c.retain("t")
	c.mustApply(storagepb.CommandKind_COMMAND_KIND_DROP_SCHEMA, &storagepb.DropSchema{CatalogName: name.Catalog, SchemaName: name.Schema})
	c.mustApply(storagepb.CommandKind_COMMAND_KIND_DROP_CATALOG, &storagepb.DropCatalog{Name: name.Catalog})
	listed, err := catalog.ListTables(c.View(), catalog.Filter{Catalog: name.Catalog, Schema: name.Schema, Retained: true})
	if counts := catalog.Count(c.View()); len(listed) != 1 || counts != (catalog.Counts{}) {
		t.Errorf("after the drop: %v, %v, %+v", listed, err, counts)
	}
	c.must(undropTable, &storagepb.UndropTable{Name: tableName("t")})
	after, err := router.Find(c.View(), name)
	if counts := catalog.Count(c.View()); !proto.Equal(after.Table, before.Table) || counts != (catalog.Counts{Catalogs: 1, Schemas: 1, PublicTables: 1}) {
		t.Errorf("after the undrop: %v, %v, %+v", after.Table, err, counts)
	}
}

// Neither the result of the drop nor a watch that lags may have the new epoch.
func TestClientsDoNotLearnTheEpochOfARetainedTable(t *testing.T) {
	c := newCluster(t)
	c.public("old", 1, 1)
	c.must(storagepb.CommandKind_COMMAND_KIND_RENAME_TABLE, &storagepb.RenameTable{Name: tableName("old"), NewTableName: "t"})
	renamed := c.View().Revision()
	shown := c.retain("t").Route.Regions[0]
	epoch := c.region(metasrv.RegionID(shown.RegionId)).LeaderEpoch
	if shown.LeaderEpoch == epoch {
		t.Errorf("the result has the epoch %d", epoch)
	}
	revisions, err := c.Read(t.Context(), renamed)
	if err != nil {
		t.Fatal(err)
	}
	if changes, err := router.Changes(c.View(), revisions[0]); err != nil || len(changes) > 0 && changes[0].Updated.Route.Regions[0].LeaderEpoch == epoch {
		t.Errorf("the watch has %v, %v", changes, err)
	}
}

func TestRetainedTableKeepsTheEpochOfANodeWithoutLeases(t *testing.T) {
	c := newCluster(t)
	c.registerLegacy(9)
	before := c.public("t", 1, 9).Route.Regions[0]
	c.retain("t")
	if after := c.region(metasrv.RegionID(before.RegionId)); !proto.Equal(before, after) {
		t.Errorf("got %v, want %v", after, before)
	}
}
