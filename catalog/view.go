package catalog

import (
	"fmt"
	"iter"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// GetCatalog returns the named catalog, or ErrCatalogNotFound.
func GetCatalog(v state.View, name string) (*storagepb.CatalogRecord, error) {
	record := &storagepb.CatalogRecord{}
	ok, err := readRecord(v, catalogKey(name), record)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, metasrv.ErrCatalogNotFound.With("catalog %q does not exist", name)
	}
	return record, nil
}

// GetSchema returns the named schema, or ErrCatalogNotFound or ErrSchemaNotFound.
func GetSchema(v state.View, catalog, schema string) (*storagepb.SchemaRecord, error) {
	record := &storagepb.SchemaRecord{}
	ok, err := readRecord(v, schemaKey(catalog, schema), record)
	if err != nil {
		return nil, err
	}
	if ok {
		return record, nil
	}
	if _, err := GetCatalog(v, catalog); err != nil {
		return nil, err
	}
	return nil, metasrv.ErrSchemaNotFound.With("schema %q does not exist in catalog %q", schema, catalog)
}

// GetTable returns the table with the given id, in any state, or ErrTableNotFound.
func GetTable(v state.View, id metasrv.TableID) (*storagepb.TableRecord, error) {
	record := &storagepb.TableRecord{}
	ok, err := readRecord(v, tableKey(id), record)
	if err != nil {
		return nil, err
	}
	if !ok {
		return nil, metasrv.ErrTableNotFound.With("table %d does not exist", id)
	}
	return record, nil
}

// GetPublicTable returns the table with the given id, or ErrTableNotFound if it is missing or not
// PUBLIC.
func GetPublicTable(v state.View, id metasrv.TableID) (*storagepb.TableRecord, error) {
	record, err := GetTable(v, id)
	if err != nil {
		return nil, err
	}
	switch record.State {
	case metasrvpb.TableState_TABLE_STATE_PUBLIC:
		return record, nil
	case metasrvpb.TableState_TABLE_STATE_CREATING:
		return nil, metasrv.ErrTableNotFound.With("%s, so the table can't be used yet", describeCreatingTable(record))
	}
	return nil, metasrv.ErrTableNotFound.With("table %d (%s) is %s, not public", id, Name(record), StateName(record.State))
}

// FindTable returns the PUBLIC table with the given name. It returns ErrCatalogNotFound,
// ErrSchemaNotFound or ErrTableNotFound, depending on which part of the name does not exist.
func FindTable(v state.View, name metasrv.TableName) (*storagepb.TableRecord, error) {
	record, err := tableByName(v, name)
	if err != nil {
		return nil, err
	}
	if record == nil {
		if _, err := GetSchema(v, name.Catalog, name.Schema); err != nil {
			return nil, err
		}
		return nil, metasrv.ErrTableNotFound.With("table %q does not exist", name)
	}
	if record.State != metasrvpb.TableState_TABLE_STATE_PUBLIC {
		return nil, metasrv.ErrTableNotFound.With("%s, so the table can't be used yet", describeCreatingTable(record))
	}
	return record, nil
}

// describeCreatingTable returns the error text for a table that is still CREATING.
func describeCreatingTable(table *storagepb.TableRecord) string {
	since := time.UnixMilli(table.CreatedAtMs).UTC().Format(time.DateTime + " UTC")
	return fmt.Sprintf("the creation of table %q began at %s and has not ended (id %d)", Name(table), since, table.Id)
}

// tableByName returns the CREATING or PUBLIC table with the given name, or nil if there is none.
func tableByName(v state.View, name metasrv.TableName) (*storagepb.TableRecord, error) {
	key := nameKey(name)
	value, ok := v.Get(key)
	if !ok {
		return nil, nil
	}
	id, err := decodeID(key, value)
	if err != nil {
		return nil, err
	}
	record, err := GetTable(v, id)
	if err != nil {
		return nil, fmt.Errorf("%s has the id %d, but there is no such table", key, id)
	}
	return record, nil
}

// TableValue returns the encoded record of the given table, or nil if there is none. Callers can
// compare the bytes to detect changes and invalidate their caches.
func TableValue(v state.View, id metasrv.TableID) []byte {
	value, _ := v.Get(tableKey(id))
	return value
}

// StateIn decodes only the table state from the encoded record in value. It returns
// TABLE_STATE_UNSPECIFIED if value is nil.
func StateIn(value []byte) metasrvpb.TableState {
	s, _ := state.Field(value, recordStateField)
	return metasrvpb.TableState(s)
}

// HasRanges reports whether the encoded table record in value uses range partitioning.
func HasRanges(value []byte) bool {
	_, rule := state.Field(value, recordRuleField)
	_, ranges := state.Field(rule, rangeRuleField)
	return ranges != nil
}

// NameValue returns the raw entry for name in the name index, or nil if the name is unused.
func NameValue(v state.View, name metasrv.TableName) []byte {
	value, _ := v.Get(nameKey(name))
	return value
}

// NamedTable returns the id of the CREATING or PUBLIC table with the given name. value is the raw
// entry in the name index.
func NamedTable(v state.View, name metasrv.TableName) (id metasrv.TableID, value []byte, ok bool) {
	if value = NameValue(v, name); value == nil {
		return 0, nil, false
	}
	id, err := decodeID(namePrefix, value)
	return id, value, err == nil
}

// PendingIDs yields the ids of CREATING, ABORTING and DROPPING tables in ascending order, without
// scanning the other tables. Iteration stops after the first error.
func PendingIDs(v state.View) iter.Seq2[metasrv.TableID, error] {
	return func(yield func(metasrv.TableID, error) bool) {
		for key := range v.Ascend(pendingTablePrefix, prefixEnd(pendingTablePrefix)) {
			id, err := strconv.ParseUint(key[len(pendingTablePrefix):], 16, 64)
			if err != nil {
				yield(0, fmt.Errorf("key %s has no table id", key))
				return
			}
			if !yield(metasrv.TableID(id), nil) {
				return
			}
		}
	}
}

// Pending yields the tables of PendingIDs. Iteration stops after the first error.
func Pending(v state.View) iter.Seq2[*storagepb.TableRecord, error] {
	return func(yield func(*storagepb.TableRecord, error) bool) {
		for id, err := range PendingIDs(v) {
			var record *storagepb.TableRecord
			if err == nil {
				record, err = GetTable(v, id)
			}
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

// AnyPending reports whether a table is CREATING, ABORTING or DROPPING.
func AnyPending(v state.View) bool {
	for range v.Ascend(pendingTablePrefix, prefixEnd(pendingTablePrefix)) {
		return true
	}
	return false
}

// NextTableID returns the next table id. All lower ids have been assigned.
func NextTableID(v state.View) metasrv.TableID {
	return metasrv.TableID(state.PeekSequence(v, sequenceKey, uint64(metasrv.FirstTableID)))
}

// Counts holds the number of catalogs, schemas and PUBLIC tables.
type Counts struct {
	Catalogs, Schemas, PublicTables uint64
}

// Count counts the catalogs, schemas and PUBLIC tables. It scans their keys but decodes no record.
func Count(v state.View) Counts {
	count := func(prefix string) (n uint64) {
		for range v.Ascend(prefix, prefixEnd(prefix)) {
			n++
		}
		return n
	}
	return Counts{
		Catalogs:     count(catalogPrefix),
		Schemas:      count(schemaPrefix),
		PublicTables: count(TablePrefix) - count(pendingTablePrefix) - count(retainedTablePrefix),
	}
}

func readRecord(v state.View, key string, record proto.Message) (bool, error) {
	value, ok := v.Get(key)
	if !ok {
		return false, nil
	}
	return true, decodeRecord(key, value, record)
}

func decodeRecord(key string, value []byte, record proto.Message) error {
	if err := state.Decode(value, record); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}
