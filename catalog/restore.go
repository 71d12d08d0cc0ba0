package catalog

import (
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook raises the next table id and all schema versions after a restore, so that no number
// assigned since the backup is reused. It also removes the deadlines of RETAINED tables.
func RestoreHook(tx state.Tx) error {
	state.TableIDRate.AdvanceAfterRestore(tx, sequenceKey, uint64(metasrv.FirstTableID))
	for key, value := range tx.Ascend(TablePrefix, prefixEnd(TablePrefix)) {
		table := &storagepb.TableRecord{}
		if err := decodeRecord(key, value, table); err != nil {
			return err
		}
		if table.SharedStoreId != 0 {
			table.SchemaVersionInBackup = table.SchemaVersion
		}
		table.SchemaVersion = state.VersionRate.ValueAfterRestore(tx, table.SchemaVersion)
		tx.Put(key, state.Encode(table))
		if table.State == metasrvpb.TableState_TABLE_STATE_RETAINED {
			RetainIndefinitely(tx, table)
		}
	}
	return nil
}

// ChangedAfterBackup reports whether stored, the newest definition in a shared store, has a name, a
// state or a schema from after the backup. A change of table after the restore is newer still.
func ChangedAfterBackup(v state.View, table *storagepb.TableRecord, stored *metasrvpb.Table) bool {
	if stored.GetSchemaVersion() <= table.SchemaVersionInBackup || table.SchemaVersion != state.VersionRate.ValueAfterRestore(v, table.SchemaVersionInBackup) {
		return false
	}
	return stored.State != table.State || NameOf(stored.TableName) != Name(table) || !proto.Equal(stored.Schema, table.Schema)
}

// SkipTableIDs advances the id sequence so that new tables get ids greater than last.
func SkipTableIDs(tx state.Tx, last metasrv.TableID) {
	state.AdvanceSequencePast(tx, sequenceKey, uint64(metasrv.FirstTableID), uint64(last))
}

// FromTable is the inverse of ToTable. The result shares memory with t.
func FromTable(t *metasrvpb.Table) *storagepb.TableRecord {
	return &storagepb.TableRecord{
		Id: t.GetId(), Name: t.GetTableName(), TableInfo: t.GetTableSchema(), Schema: t.GetSchema(), SchemaVersion: t.GetSchemaVersion(),
		PartitionRule: t.GetPartitionRule(), State: t.GetState(), CreatedAtMs: t.GetCreatedAtMs(), SharedStoreId: t.GetSharedStoreId(),
	}
}

// Reinstate re-adds a table that is missing after a restore, as PUBLIC and with its original id. It
// creates the catalog and the schema if necessary. If the name is in use, it appends the id to the
// name and returns true. A RETAINED table stays RETAINED.
func Reinstate(tx state.Tx, table *storagepb.TableRecord) (renamed bool, err error) {
	if table.Retention != nil {
		RetainIndefinitely(tx, proto.CloneOf(table))
		return false, nil
	}
	name := Name(table)
	if err := ensureSchema(tx, name, table.CreatedAtMs); err != nil {
		return false, err
	}
	name.Table = availableName(tx, table, name.Table)
	renamed = name != Name(table)
	table = proto.CloneOf(table)
	table.Name.TableName, table.State = name.Table, metasrvpb.TableState_TABLE_STATE_PUBLIC
	table.SchemaVersion = max(table.SchemaVersion, state.VersionRate.MinAfterRestore(tx))
	tx.Put(nameKey(name), encodeID(metasrv.TableID(table.Id)))
	putTable(tx, table)
	SkipTableIDs(tx, metasrv.TableID(table.Id))
	return renamed, nil
}

// ensureSchema creates the catalog and the schema of a table, unless they exist.
func ensureSchema(tx state.Tx, name metasrv.TableName, wallTimeMs int64) error {
	if _, err := createCatalog(tx, &storagepb.CreateCatalog{Name: name.Catalog, IfNotExists: true, WallTimeMs: wallTimeMs}); err != nil {
		return err
	}
	_, err := createSchema(tx, &storagepb.CreateSchema{CatalogName: name.Catalog, SchemaName: name.Schema, IfNotExists: true, WallTimeMs: wallTimeMs})
	return err
}
