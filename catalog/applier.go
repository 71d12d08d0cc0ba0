package catalog

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// NewApplier returns the applier of the catalog. Commands for catalogs return a CatalogRecord, and
// commands for schemas return a SchemaRecord. Drop commands return the dropped record. Commands for
// tables return a TableResult without a route.
func NewApplier() state.Applier {
	return NewApplierWithHook(func(state.Tx, *storagepb.TableRecord) error { return nil })
}

// NewApplierWithHook is like NewApplier. The command ALTER_TABLE calls onAlter with the new table.
func NewApplierWithHook(onAlter func(state.Tx, *storagepb.TableRecord) error) state.Applier {
	alter := func(tx state.Tx, cmd *storagepb.AlterTable) (*storagepb.TableResult, error) {
		result, err := AlterTable(tx, cmd)
		if err != nil {
			return nil, err
		}
		return result, onAlter(tx, result.Table)
	}
	return state.NewApplier(
		state.On(storagepb.CommandKind_COMMAND_KIND_CREATE_CATALOG, createCatalog),
		state.On(storagepb.CommandKind_COMMAND_KIND_DROP_CATALOG, dropCatalog),
		state.On(storagepb.CommandKind_COMMAND_KIND_CREATE_SCHEMA, createSchema),
		state.On(storagepb.CommandKind_COMMAND_KIND_DROP_SCHEMA, dropSchema),
		state.WithRequiredVersion(state.On(storagepb.CommandKind_COMMAND_KIND_ALTER_TABLE, alter), MinVersionForSchema[*storagepb.AlterTable]),
		state.On(storagepb.CommandKind_COMMAND_KIND_RENAME_TABLE, Rename),
	)
}

func createCatalog(tx state.Tx, cmd *storagepb.CreateCatalog) (*storagepb.CatalogRecord, error) {
	record := &storagepb.CatalogRecord{}
	exists, err := readRecord(tx, catalogKey(cmd.Name), record)
	switch {
	case err != nil:
		return nil, err
	case exists && cmd.IfNotExists:
		return record, nil
	case exists:
		return nil, metasrv.ErrCatalogExists.With("catalog %q already exists", cmd.Name)
	}
	record = &storagepb.CatalogRecord{Name: cmd.Name, CreatedAtMs: cmd.WallTimeMs}
	tx.Put(catalogKey(cmd.Name), state.Encode(record))
	return record, nil
}

func dropCatalog(tx state.Tx, cmd *storagepb.DropCatalog) (*storagepb.CatalogRecord, error) {
	record, err := GetCatalog(tx, cmd.Name)
	if err != nil {
		return nil, err
	}
	prefix := schemaKey(cmd.Name, "")
	for key := range tx.Ascend(prefix, prefixEnd(prefix)) {
		return nil, metasrv.ErrCatalogNotEmpty.With("catalog %q is not empty: it has schema %q", cmd.Name, key[len(prefix):])
	}
	tx.Delete(catalogKey(cmd.Name))
	return record, nil
}

func createSchema(tx state.Tx, cmd *storagepb.CreateSchema) (*storagepb.SchemaRecord, error) {
	if _, err := GetCatalog(tx, cmd.CatalogName); err != nil {
		return nil, err
	}
	key := schemaKey(cmd.CatalogName, cmd.SchemaName)
	record := &storagepb.SchemaRecord{}
	exists, err := readRecord(tx, key, record)
	switch {
	case err != nil:
		return nil, err
	case exists && cmd.IfNotExists:
		return record, nil
	case exists:
		return nil, metasrv.ErrSchemaExists.With("schema %q already exists in catalog %q", cmd.SchemaName, cmd.CatalogName)
	}
	record = &storagepb.SchemaRecord{
		CatalogName: cmd.CatalogName,
		SchemaName:  cmd.SchemaName,
		CreatedAtMs: cmd.WallTimeMs,
	}
	tx.Put(key, state.Encode(record))
	return record, nil
}

// dropSchema deletes a schema that has no CREATING or PUBLIC tables. Aborted and dropped tables
// don't block the drop, so they may outlive their schema.
func dropSchema(tx state.Tx, cmd *storagepb.DropSchema) (*storagepb.SchemaRecord, error) {
	record, err := GetSchema(tx, cmd.CatalogName, cmd.SchemaName)
	if err != nil {
		return nil, err
	}
	prefix := nameKey(metasrv.TableName{Catalog: cmd.CatalogName, Schema: cmd.SchemaName})
	for key := range tx.Ascend(prefix, prefixEnd(prefix)) {
		return nil, metasrv.ErrSchemaNotEmpty.With("schema %q of catalog %q is not empty: it has table %q",
			cmd.SchemaName, cmd.CatalogName, key[len(prefix):])
	}
	tx.Delete(schemaKey(cmd.CatalogName, cmd.SchemaName))
	return record, nil
}

// Rename gives a PUBLIC table a free name in its schema. It doesn't change the route.
func Rename(tx state.Tx, cmd *storagepb.RenameTable) (*storagepb.TableResult, error) {
	table, err := FindTable(tx, NameOf(cmd.Name))
	if err != nil {
		return nil, err
	}
	name := Name(table)
	name.Table = cmd.NewTableName
	if err := checkNameFree(tx, name); err != nil {
		return nil, err
	}
	if table.Schema.GetVersion() != 0 {
		raiseVersion(table)
	}
	PutUnderName(tx, table, name.Table)
	return &storagepb.TableResult{Table: table}, nil
}
