package catalog

import (
	"cmp"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/backuplog"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Reserve adds a CREATING table with a new id and reserves its name. It returns ErrCatalogNotFound
// or ErrSchemaNotFound if a parent is missing, and ErrTableExists if the name is in use.
func Reserve(tx state.Tx, cmd *storagepb.CreateTable) (*storagepb.TableRecord, error) {
	return reserveTable(tx, cmd, InitialSchema)
}

// reserveTable is Reserve with the function that turns the requested schema into the stored one.
func reserveTable(
	tx state.Tx, cmd *storagepb.CreateTable, initialSchema func(*metasrvpb.TableSchema) (*metasrvpb.TableSchema, error),
) (*storagepb.TableRecord, error) {
	name := NameOf(cmd.Name)
	if _, ok := tx.Get(schemaKey(name.Catalog, name.Schema)); !ok {
		_, err := GetSchema(tx, name.Catalog, name.Schema) // reports whether the catalog or the schema is missing
		return nil, err
	}
	if err := checkNameFree(tx, name); err != nil {
		return nil, err
	}
	schema, err := initialSchema(cmd.Schema)
	if err != nil {
		return nil, err
	}
	id := metasrv.TableID(state.NextSequence(tx, sequenceKey, uint64(metasrv.FirstTableID)))
	if id > math.MaxUint32 {
		return nil, metasrv.ErrOverloaded.With("all table ids are used")
	}
	table := &storagepb.TableRecord{
		Id:                 uint64(id),
		Name:               cmd.Name,
		State:              metasrvpb.TableState_TABLE_STATE_CREATING,
		Schema:             schema,
		SchemaVersion:      max(1, schema.GetVersion()),
		PartitionRule:      cmd.PartitionRule,
		TableInfo:          cmd.TableInfo,
		CreatedAtMs:        cmd.WallTimeMs,
		CreationToken:      cmd.CreationToken,
		SharedStoreId:      cmd.SharedStoreId,
		CreationDeadlineMs: saturatingDeadline(tx.Now(), cmd.CreationTimeoutMs),
	}
	tx.Put(nameKey(name), encodeID(id))
	putTable(tx, table)
	return table, nil
}

// saturatingDeadline returns now + timeout, or the largest time if the sum overflows.
func saturatingDeadline(now state.LeaderTime, timeoutMs uint64) uint64 {
	if timeoutMs > math.MaxUint64-uint64(now) {
		return math.MaxUint64
	}
	return uint64(now) + timeoutMs
}

// Publish moves a table from CREATING to PUBLIC. A non-nil schema replaces the schema given at
// creation. Publish returns ErrInvalidArgument if schema removes a partition column or changes its
// type.
func Publish(tx state.Tx, table *storagepb.TableRecord, schema *metasrvpb.TableSchema) error {
	if schema = unversioned(schema); schema != nil && !proto.Equal(schema, unversioned(table.Schema)) {
		if err := cmp.Or(checkUnversioned(table), checkPartitionColumns(table, schema)); err != nil {
			return err
		}
		table.Schema = schema
		table.SchemaVersion++
	}
	table.State = metasrvpb.TableState_TABLE_STATE_PUBLIC
	raiseSharedVersion(table)
	putTable(tx, table)
	return backuplog.CommitRestore(tx, metasrv.TableID(table.Id))
}

// raiseSharedVersion is called when the name or the state of a table changes. A shared store keeps
// the definitions of its tables by this version, and a restore takes the highest.
func raiseSharedVersion(table *storagepb.TableRecord) {
	if table.SharedStoreId != 0 {
		table.SchemaVersion++
	}
}

// Retire moves a table to ABORTING, RETAINED or DROPPING and frees its name.
func Retire(tx state.Tx, table *storagepb.TableRecord, to metasrvpb.TableState, reason string) {
	if table.State == metasrvpb.TableState_TABLE_STATE_RETAINED {
		endRetention(tx, table) // the name may belong to another table
	} else {
		tx.Delete(nameKey(Name(table)))
	}
	table.State = to
	table.Reason = reason
	putTable(tx, table)
}

// Remove deletes the records of an ABORTING or DROPPING table.
func Remove(tx state.Tx, id metasrv.TableID) {
	tx.Delete(tableKey(id))
	tx.Delete(pendingTableKey(id))
	backuplog.RemoveTable(tx, id)
}

// putTable stores a table and updates the indexes of pending and retained tables.
func putTable(tx state.Tx, table *storagepb.TableRecord) {
	id := metasrv.TableID(table.Id)
	table.ReplicaSchemaVersion = table.Schema.GetVersion()
	tx.Put(tableKey(id), state.Encode(table))
	if table.State == metasrvpb.TableState_TABLE_STATE_RETAINED {
		tx.Put(retainedKey(table), encodeID(id))
		return
	}
	if table.State == metasrvpb.TableState_TABLE_STATE_PUBLIC {
		tx.Delete(pendingTableKey(id))
		return
	}
	if _, ok := tx.Get(pendingTableKey(id)); !ok {
		tx.Put(pendingTableKey(id), encodeID(id))
	}
}

// checkNameFree returns ErrTableExists if name is in use.
func checkNameFree(v state.View, name metasrv.TableName) error {
	table, err := tableByName(v, name)
	switch {
	case err != nil:
		return err
	case table == nil:
		return nil
	case table.State == metasrvpb.TableState_TABLE_STATE_CREATING:
		return metasrv.ErrTableExists.With("%s", describeCreatingTable(table))
	}
	return metasrv.ErrTableExists.With("table %q already exists (id %d)", name, table.Id)
}

// checkPartitionColumns returns ErrInvalidArgument if schema removes a partition column of table or
// changes its type. Either change would break the mapping of rows to partitions.
func checkPartitionColumns(table *storagepb.TableRecord, schema *metasrvpb.TableSchema) error {
	for _, name := range PartitionColumns(table.PartitionRule) {
		planned, final := findColumn(table.Schema, name), findColumn(schema, name)
		switch {
		case final == nil:
			return metasrv.InvalidArgument("schema.columns", "partition column %q of table %q is missing", name, Name(table))
		case final.Type != planned.GetType():
			return metasrv.InvalidArgument("schema.columns", "partition column %q of table %q has type %s, but must keep type %s",
				name, Name(table), TypeName(final.Type), TypeName(planned.GetType()))
		case table.PartitionRule.GetExpression() != nil && final.Nullable != planned.GetNullable():
			return metasrv.InvalidArgument("schema.columns", "partition column %q of table %q can't change whether it is nullable", name, Name(table))
		}
	}
	return nil
}

// PartitionColumns returns the names of a rule's partition columns.
func PartitionColumns(rule *metasrvpb.PartitionRule) []string {
	switch {
	case rule.GetRange() != nil:
		return rule.GetRange().Columns
	case rule.GetExpression() != nil:
		return rule.GetExpression().Columns
	case rule.GetHash() != nil:
		return rule.GetHash().Columns
	}
	return nil
}

func findColumn(schema *metasrvpb.TableSchema, name string) *metasrvpb.Column {
	for _, column := range schema.GetColumns() {
		if column.Name == name {
			return column
		}
	}
	return nil
}

// keepsNameReserved reports whether a table in state s keeps its name reserved.
func keepsNameReserved(s metasrvpb.TableState) bool {
	return s == metasrvpb.TableState_TABLE_STATE_CREATING || s == metasrvpb.TableState_TABLE_STATE_PUBLIC
}
