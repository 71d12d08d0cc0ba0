package catalog

import (
	"errors"
	"fmt"
	"iter"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// StoredTable is a table record with only its id, name and state decoded. Skipping the columns,
// which may number hundreds, keeps scans of many tables cheap.
type StoredTable struct {
	ID    metasrv.TableID
	Name  metasrv.TableName
	State metasrvpb.TableState
	// Value is the encoded TableRecord.
	Value []byte
}

// Protobuf field numbers of TableRecord.
const (
	recordIDField          = 1
	recordNameField        = 2
	recordStateField       = 3
	recordSchemaField      = 4
	recordVersionField     = 5
	recordRuleField        = 6
	recordTableInfoField   = 7
	recordCreatedAtMsField = 8
	recordSharedStoreField = 22
	recordRetentionField   = 30

	rangeRuleField     = 1 // of PartitionRule
	schemaOptionsField = 4 // of TableSchema
	optionKeyField     = 1 // of an entry of TableSchema.options
	optionValueField   = 2
)

// GetStoredTable returns the partially decoded table with the given id, in any state, or
// ErrTableNotFound.
func GetStoredTable(v state.View, id metasrv.TableID) (StoredTable, error) {
	key := tableKey(id)
	value, ok := v.Get(key)
	if !ok {
		return StoredTable{}, metasrv.ErrTableNotFound.With("table %d does not exist", id)
	}
	return decodeStoredTable(key, value)
}

// StoredAfter yields the tables in any state whose ids are greater than id, in id order. Iteration
// stops after the first error.
func StoredAfter(v state.View, id metasrv.TableID) iter.Seq2[StoredTable, error] {
	return func(yield func(StoredTable, error) bool) {
		for key, value := range v.Ascend(tableKey(id+1), prefixEnd(TablePrefix)) {
			table, err := decodeStoredTable(key, value)
			if !yield(table, err) || err != nil {
				return
			}
		}
	}
}

// errStopReading is a sentinel that stops decoding a record once all needed fields are read.
var errStopReading = errors.New("the rest of the record is not needed")

func decodeStoredTable(key string, value []byte) (StoredTable, error) {
	table := StoredTable{Value: value}
	err := state.EachField(value, func(number protowire.Number, n uint64, b []byte) (err error) {
		switch number {
		case recordIDField:
			table.ID = metasrv.TableID(n)
		case recordNameField:
			table.Name, err = decodeTableName(b)
		case recordStateField:
			table.State = metasrvpb.TableState(n)
		default:
			err = errStopReading // fields are encoded in order, so the rest is unneeded
		}
		return err
	})
	if err != nil && !errors.Is(err, errStopReading) {
		return StoredTable{}, fmt.Errorf("%s: %w", key, err)
	}
	return table, nil
}

// decodeTableName reads an encoded TableName.
func decodeTableName(b []byte) (name metasrv.TableName, err error) {
	err = state.EachField(b, func(number protowire.Number, _ uint64, part []byte) error {
		switch number {
		case 1:
			name.Catalog = string(part)
		case 2:
			name.Schema = string(part)
		case 3:
			name.Table = string(part)
		}
		return nil
	})
	return name, err
}

// Outline returns a record that has only the table's id, name and state.
func (t StoredTable) Outline() *storagepb.TableRecord {
	return &storagepb.TableRecord{
		Id: uint64(t.ID), State: t.State,
		Name: &metasrvpb.TableName{CatalogName: t.Name.Catalog, SchemaName: t.Name.Schema, TableName: t.Name.Table},
	}
}

// apiFields maps the field numbers of TableRecord to the field numbers of metasrvpb.Table. It is
// sorted by API field number.
var apiFields = [...]struct{ stored, api protowire.Number }{
	{recordIDField, 1},
	{recordNameField, 2},
	{recordTableInfoField, 3},
	{recordSchemaField, 20},
	{recordVersionField, 21},
	{recordRuleField, 22},
	{recordStateField, 23},
	{recordCreatedAtMsField, 24},
	{recordSharedStoreField, 25},
	{recordRetentionField, 30},
}

// viewIncludes reports whether view includes the TableRecord field with the given number.
func viewIncludes(view metasrvpb.TableView, number protowire.Number) bool {
	switch view {
	case metasrvpb.TableView_TABLE_VIEW_NAME:
		return number <= recordStateField
	case metasrvpb.TableView_TABLE_VIEW_SUMMARY:
		return number != recordSchemaField && number != recordTableInfoField
	}
	return true
}

// AppendTo appends t to b as an encoded metasrvpb.Table, restricted to view. It copies the stored
// fields without decoding them. For the full view, the output equals the encoded result of ToTable.
func (t StoredTable) AppendTo(b []byte, view metasrvpb.TableView) ([]byte, error) {
	var varints [recordRetentionField + 1]uint64
	var parts [recordRetentionField + 1][]byte
	err := state.EachField(t.Value, func(number protowire.Number, n uint64, part []byte) error {
		if int(number) < len(parts) {
			varints[number], parts[number] = n, part
		}
		return nil
	})
	for _, f := range apiFields {
		n, part := varints[f.stored], parts[f.stored]
		switch {
		case !viewIncludes(view, f.stored):
		case part != nil:
			b = protowire.AppendBytes(protowire.AppendTag(b, f.api, protowire.BytesType), part)
		case n != 0:
			b = protowire.AppendVarint(protowire.AppendTag(b, f.api, protowire.VarintType), n)
		}
	}
	return b, err
}

// decodeOptions returns the options in an encoded table record, or nil if it is aborted or dropped.
func decodeOptions(value []byte) map[string]string {
	if !keepsNameReserved(StateIn(value)) {
		return nil
	}
	options := map[string]string{}
	_, schema := state.Field(value, recordSchemaField)
	_ = state.EachField(schema, func(number protowire.Number, _ uint64, option []byte) error {
		if number == schemaOptionsField {
			_, key := state.Field(option, optionKeyField)
			_, text := state.Field(option, optionValueField)
			options[string(key)] = string(text)
		}
		return nil
	})
	return options
}
