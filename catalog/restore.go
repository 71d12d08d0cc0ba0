package catalog

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook raises the next table id and all schema versions after a restore. They then exceed
// every number that was assigned since the backup.
func RestoreHook(tx state.Tx) error {
	state.TableIDs.Raise(tx, sequenceKey, uint64(metasrv.FirstTableID))
	for key, value := range tx.Ascend(TablePrefix, prefixEnd(TablePrefix)) {
		table := &storagepb.TableRecord{}
		if err := decode(key, value, table); err != nil {
			return err
		}
		table.SchemaVersion = state.Versions.After(tx, table.SchemaVersion)
		tx.Put(key, state.Encode(table))
	}
	return nil
}

// SkipTableIDs makes sure that no new table gets an id up to last.
func SkipTableIDs(tx state.Tx, last metasrv.TableID) {
	state.Skip(tx, sequenceKey, uint64(metasrv.FirstTableID), uint64(last))
}

// FromTable is the inverse of ToTable. The result shares parts of the message.
func FromTable(t *metasrvpb.Table) *storagepb.TableRecord {
	return &storagepb.TableRecord{
		Id: t.GetId(), Name: t.GetTableName(), TableInfo: t.GetTableSchema(), Schema: t.GetSchema(), SchemaVersion: t.GetSchemaVersion(),
		PartitionRule: t.GetPartitionRule(), State: t.GetState(), CreatedAtMs: t.GetCreatedAtMs(),
	}
}

// Reinstate adds a PUBLIC table that a restored state lacks, under its own id. It creates the
// catalog and the schema if they are missing. If the name is taken, the table gets its id as a
// suffix, and renamed is true.
func Reinstate(tx state.Tx, table *storagepb.TableRecord) (renamed bool, err error) {
	name := Name(table)
	_, err = createCatalog(tx, &storagepb.CreateCatalog{Name: name.Catalog, IfNotExists: true, WallTimeMs: table.CreatedAtMs})
	if err != nil {
		return false, err
	}
	_, err = createSchema(tx, &storagepb.CreateSchema{CatalogName: name.Catalog, SchemaName: name.Schema, IfNotExists: true, WallTimeMs: table.CreatedAtMs})
	if err != nil {
		return false, err
	}
	for suffix := ""; NameValue(tx, name) != nil; renamed = true {
		suffix += fmt.Sprintf("_%d", table.Id)
		own := table.Name.TableName
		name.Table = strings.ToValidUTF8(own[:min(len(own), max(0, metasrv.MaxNameLength-len(suffix)))], "") + suffix
	}
	table = proto.CloneOf(table)
	table.Name.TableName, table.State = name.Table, metasrvpb.TableState_TABLE_STATE_PUBLIC
	table.SchemaVersion = max(table.SchemaVersion, state.Versions.Floor(tx))
	tx.Put(nameKey(name), encodeID(metasrv.TableID(table.Id)))
	put(tx, table)
	SkipTableIDs(tx, metasrv.TableID(table.Id))
	return renamed, nil
}
