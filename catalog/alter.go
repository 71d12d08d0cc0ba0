package catalog

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AlterTable replaces the schema that clients see, and tells no datanode.
func AlterTable(tx state.Tx, cmd *storagepb.AlterTable) (*storagepb.TableResult, error) {
	table, err := GetPublicTable(tx, metasrv.TableID(cmd.TableId))
	if err != nil {
		return nil, err
	}
	if table.SchemaVersion != cmd.ExpectedSchemaVersion {
		return nil, metasrv.ErrSchemaVersionChanged.With("the schema of table %q has version %d, not %d",
			Name(table), table.SchemaVersion, cmd.ExpectedSchemaVersion)
	}
	if err := checkPartitionColumns(table, cmd.Schema); err != nil {
		return nil, err
	}
	kept := ReplicaSchema(table)
	table.Schema, table.ReplicaSchema = withVersionOf(kept, cmd.Schema), kept
	if tx.ClusterVersion() < ChangeTableMinVersion || kept.GetVersion() == 0 && CheckFollowable(table) == nil {
		table.ReplicaSchema = nil
	}
	table.SchemaVersion++
	putTable(tx, table)
	return &storagepb.TableResult{Table: table}, nil
}

// ReplicaSchema returns the schema that the datanodes of a table use.
func ReplicaSchema(table *storagepb.TableRecord) *metasrvpb.TableSchema {
	return cmp.Or(table.ReplicaSchema, table.Schema)
}

// withVersionOf returns s with the numbers of kept, so that datanodes go on accepting requests.
func withVersionOf(kept, s *metasrvpb.TableSchema) *metasrvpb.TableSchema {
	if kept.GetVersion() == 0 {
		return unversioned(s)
	}
	result := &metasrvpb.TableSchema{
		Version: kept.Version, MinVersion: kept.MinVersion, MinRouteVersion: kept.MinRouteVersion, LastColumnId: kept.LastColumnId, TtlMs: kept.TtlMs,
	}
	proto.Merge(result, unversioned(s))
	for _, c := range result.Columns {
		old := findColumn(kept, c.Name)
		c.Id, c.OriginalName = old.GetId(), old.GetOriginalName()
	}
	return result
}

// CheckFollowable returns ErrInvalidArgument if AlterTable has given a table a schema that its
// datanodes can't follow.
func CheckFollowable(table *storagepb.TableRecord) error {
	if table.ReplicaSchema == nil {
		return nil
	}
	return (&Change{Table: table, Schema: versioned(table.ReplicaSchema)}).follow(table.Schema)
}

// follow applies the schema of an AlterTable. It drops no column, because a rename looks the same.
func (c *Change) follow(wanted *metasrvpb.TableSchema) error {
	s := c.Schema
	if err := c.followColumns(wanted); err != nil {
		return metasrv.InvalidArgument("schema", "of table %q has a change by AlterTable that its datanodes can't follow. Undo it with AlterTable: %v", Name(c.Table), err)
	}
	if s.Options[schema.OptionTTL] != wanted.GetOptions()[schema.OptionTTL] {
		s.TtlMs = 0 // neither the old nor the new value may delete rows
	}
	s.Options = proto.CloneOf(wanted).GetOptions()
	return nil
}

func (c *Change) followColumns(wanted *metasrvpb.TableSchema) error {
	s, columns := c.Schema, wanted.GetColumns()
	for i, column := range s.Columns {
		if i >= len(columns) || columns[i].Name != column.Name || columns[i].Type != column.Type || columns[i].Nullable != column.Nullable {
			return fmt.Errorf("column %d must be %q, with type %s and nullable=%t", i+1, column.Name, TypeName(column.Type), column.Nullable)
		}
		column.Comment, column.NativeType = columns[i].Comment, columns[i].NativeType
	}
	for _, column := range columns[len(s.Columns):] {
		if err := c.addColumn(&metasrvpb.TableChange_AddColumn{Column: column, PrimaryKey: slices.Contains(wanted.GetPrimaryKey(), column.Name)}); err != nil {
			return err
		}
	}
	if !slices.Equal(s.PrimaryKey, wanted.GetPrimaryKey()) || s.TimeIndex != wanted.GetTimeIndex() {
		return fmt.Errorf("the primary key must be %q, and the time index %q", s.PrimaryKey, s.TimeIndex)
	}
	return nil
}

// ChangesOnlyLimits reports whether cmd does nothing but set or remove limits.
func ChangesOnlyLimits(cmd *storagepb.ChangeTable) bool {
	return cmd.Replacement == nil && !slices.ContainsFunc(cmd.Changes, func(c *metasrvpb.TableChange) bool {
		return !schema.IsLimit(c.GetSetOption().GetKey()) && !schema.IsLimit(c.GetUnsetOption().GetKey())
	})
}

// AlterOptions stores only the options of cmd's outcome. Like AlterTable, it tells no datanode.
func AlterOptions(tx state.Tx, cmd *storagepb.ChangeTable) (*storagepb.TableResult, error) {
	change, err := PlanChange(tx, cmd)
	if err != nil {
		return nil, err
	}
	next := proto.CloneOf(change.Table.Schema)
	next.Options = change.Schema.Options
	return AlterTable(tx, &storagepb.AlterTable{TableId: change.Table.Id, ExpectedSchemaVersion: change.Table.SchemaVersion, Schema: next})
}
