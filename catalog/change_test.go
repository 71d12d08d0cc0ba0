package catalog_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	step "github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const changeTable = storagepb.CommandKind_COMMAND_KIND_CHANGE_TABLE

// applyChange replaces the command of package router, with the route version 7.
func applyChange(tx state.Tx, cmd *storagepb.ChangeTable) (*storagepb.TableResult, error) {
	change, err := catalog.PlanChange(tx, cmd)
	if err := cmp.Or(err, catalog.ValidateChanges(cmd.Changes)); err != nil {
		return nil, err
	}
	if !change.Empty {
		change.Store(tx, 7)
	}
	return &storagepb.TableResult{Table: change.Table}, nil
}

func changeOf(changes ...*metasrvpb.TableChange) *storagepb.ChangeTable {
	return &storagepb.ChangeTable{Name: tableName("t"), Changes: changes}
}

func float(name string) *metasrvpb.Column {
	return &metasrvpb.Column{Name: name, Type: metasrvpb.DataType_DATA_TYPE_FLOAT64, Nullable: true}
}

func (c cluster) wantSchema(table *storagepb.TableRecord, want string) {
	c.t.Helper()
	s := table.Schema
	got := fmt.Sprintf("%d..%d route %d ttl %s %v", s.MinVersion, s.Version, s.MinRouteVersion, step.TTL(s), s.PrimaryKey)
	for _, column := range s.Columns[2:] {
		got += fmt.Sprintf(" %s#%d%s", column.Name, column.Id, column.OriginalName)
	}
	if got != want {
		c.t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestChangeTable(t *testing.T) {
	c, create := newCluster(t), createTable("t")
	create.Schema.Options = map[string]string{"ttl": "1s"} // has no effect until it is set again
	c.must(publish, &storagepb.CommitTable{TableId: c.table(c.must(reserve, create)).Id})
	for _, s := range []struct {
		change *metasrvpb.TableChange
		want   string
	}{
		{step.EnsureColumn(float("v")), "0..0 route 0 ttl 0s [host ts] v#0"},
		{step.AddColumn(float("p99.9")), "0..2 route 0 ttl 0s [host ts] v#3v p99.9#4"},
		{step.DropColumn("p99.9"), "3..3 route 7 ttl 0s [host ts] v#3v"},
		{step.RenameColumn("v", "w"), "4..4 route 7 ttl 0s [host ts] w#3v"},
		{step.EnsureKeyColumn("v"), "4..5 route 7 ttl 0s [host ts v] w#3v v#5"},
		{step.EnsureKeyColumn("v"), "4..5 route 7 ttl 0s [host ts v] w#3v v#5"},
		{step.SetOption("ttl", "1s"), "4..6 route 7 ttl 1s [host ts v] w#3v v#5"},
		{step.UnsetOption("ttl"), "4..7 route 7 ttl 0s [host ts v] w#3v v#5"},
		{step.RenameTable("u"), "4..8 route 7 ttl 0s [host ts v] w#3v v#5"},
	} {
		c.wantSchema(c.table(c.must(changeTable, changeOf(s.change))), s.want)
	}
	c.refuse(metasrv.ErrTableNotFound, changeTable, changeOf())
}

func TestChangeTableRefusals(t *testing.T) {
	c := newCluster(t)
	id := c.public("t").Id
	c.reserve("u")
	huge, required, key := float("x"), float("x"), step.AddColumn(float("x"))
	huge.Comment, required.Nullable, key.GetAddColumn().PrimaryKey = strings.Repeat("x", catalog.MaxSchemaBytes), false, true
	for want, changes := range map[error][]*metasrvpb.TableChange{
		metasrv.ErrTableExists:    {step.RenameTable("u")},
		metasrv.ErrColumnNotFound: {step.DropColumn("x"), step.RenameColumn("x", "y")},
		metasrv.ErrColumnExists: {
			step.AddColumn(float("v")), step.EnsureColumn(float("V")), step.EnsureKeyColumn("ts"), step.EnsureColumn(schema().Columns[0]), step.RenameColumn("v", "Host"),
		},
		metasrv.ErrInvalidArgument: {
			{}, key, step.AddColumn(nil), step.AddColumn(huge), step.AddColumn(required), step.AddColumn(&metasrvpb.Column{Name: "x", Nullable: true}),
			step.DropColumn("host"), step.RenameColumn("ts", "x"), step.RenameColumn("v", ""), step.RenameTable("a.b"),
			step.SetOption("", ""), step.SetOption("ttl", "7"), step.SetOption(catalog.OptionRCUs, "many"),
		},
	} {
		for _, change := range changes {
			c.refuse(want, changeTable, changeOf(step.AddColumn(float("first")), change))
		}
	}
	c.refuse(metasrv.ErrTableNotFound, changeTable, &storagepb.ChangeTable{Name: tableName("t"), TableId: id + 1})
	c.refuse(metasrv.ErrSchemaVersionChanged, changeTable, &storagepb.ChangeTable{TableId: id, ExpectedSchemaVersion: 2})
	c, create := newCluster(t), createTable("t")
	create.Schema = &metasrvpb.TableSchema{Columns: schema().Columns}
	c.must(publish, &storagepb.CommitTable{TableId: c.table(c.must(reserve, create)).Id})
	for _, change := range []*metasrvpb.TableChange{step.DropColumn("host"), step.EnsureKeyColumn("x"), step.SetOption("ttl", "1d")} {
		c.refuse(metasrv.ErrInvalidArgument, changeTable, changeOf(change))
	}
}

// A schema that is copied from another table brings none of that table's numbers.
func TestCreateWithAVersion(t *testing.T) {
	c, create := newCluster(t), createTable("t")
	s := create.Schema
	s.Version, s.MinVersion, s.Columns[2].Id, s.Options = 9, 8, 77, map[string]string{"ttl": "soon"}
	c.refuse(metasrv.ErrInvalidArgument, reserve, create)
	s.Options["ttl"] = "2s"
	id := c.table(c.must(reserve, create)).Id
	c.refuse(metasrv.ErrInvalidArgument, publish, &storagepb.CommitTable{TableId: id, Schema: schema()})
	c.wantSchema(c.table(c.must(publish, &storagepb.CommitTable{TableId: id, Schema: s})), "0..1 route 0 ttl 2s [host ts] v#3v")
	c.wantSchema(c.table(c.must(alterTable, &storagepb.AlterTable{TableId: c.public("u").Id, ExpectedSchemaVersion: 1, Schema: s})), "0..0 route 0 ttl 0s [host ts] v#0")
}
