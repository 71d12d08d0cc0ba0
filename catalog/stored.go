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

// StoredTable is a table whose columns are not decoded. A table may have hundreds of columns, and
// lists and leader duties read many tables.
type StoredTable struct {
	ID    metasrv.TableID
	Name  metasrv.TableName
	State metasrvpb.TableState
	// Value is the stored record.
	Value []byte
}

// Field numbers of a TableRecord.
const (
	recordIDField          = 1
	recordNameField        = 2
	recordStateField       = 3
	recordSchemaField      = 4
	recordVersionField     = 5
	recordRuleField        = 6
	recordTableInfoField   = 7
	recordCreatedAtMsField = 8

	rangeRuleField = 1 // of PartitionRule
)

// Stored returns a table in any state by its id, or ErrTableNotFound.
func Stored(v state.View, id metasrv.TableID) (StoredTable, error) {
	key := tableKey(id)
	value, ok := v.Get(key)
	if !ok {
		return StoredTable{}, metasrv.ErrTableNotFound.With("table %d does not exist", id)
	}
	return readStored(key, value)
}

// StoredAfter returns the tables in any state whose ids are greater than id, in the order of their
// ids. It ends after an error.
func StoredAfter(v state.View, id metasrv.TableID) iter.Seq2[StoredTable, error] {
	return func(yield func(StoredTable, error) bool) {
		for key, value := range v.Ascend(tableKey(id+1), prefixEnd(TablePrefix)) {
			table, err := readStored(key, value)
			if !yield(table, err) || err != nil {
				return
			}
		}
	}
}

// errStopReading stops the reading of a record when all needed fields were read.
var errStopReading = errors.New("the rest of the record is not needed")

func readStored(key string, value []byte) (StoredTable, error) {
	table := StoredTable{Value: value}
	err := state.EachField(value, func(number protowire.Number, n uint64, b []byte) (err error) {
		switch number {
		case recordIDField:
			table.ID = metasrv.TableID(n)
		case recordNameField:
			table.Name, err = readName(b)
		case recordStateField:
			table.State = metasrvpb.TableState(n)
		default:
			err = errStopReading // state.Encode writes fields in the order of their numbers
		}
		return err
	})
	if err != nil && !errors.Is(err, errStopReading) {
		return StoredTable{}, fmt.Errorf("%s: %w", key, err)
	}
	return table, nil
}

// readName reads an encoded TableName.
func readName(b []byte) (name metasrv.TableName, err error) {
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

// apiFields maps each field of the API's Table to its field in a TableRecord, sorted by number.
var apiFields = [...]struct{ stored, shown protowire.Number }{
	{recordIDField, 1},
	{recordNameField, 2},
	{recordTableInfoField, 3},
	{recordSchemaField, 20},
	{recordVersionField, 21},
	{recordRuleField, 22},
	{recordStateField, 23},
	{recordCreatedAtMsField, 24},
}

// viewIncludes reports whether a view of a table includes a field of the record.
func viewIncludes(view metasrvpb.TableView, number protowire.Number) bool {
	switch view {
	case metasrvpb.TableView_TABLE_VIEW_NAME:
		return number <= recordStateField
	case metasrvpb.TableView_TABLE_VIEW_SUMMARY:
		return number != recordSchemaField && number != recordTableInfoField
	}
	return true
}

// AppendTo appends the encoded table in the form of the API to b. It copies the stored fields
// without decoding them. The bytes are the same as for the message that ToTable returns.
func (t StoredTable) AppendTo(b []byte, view metasrvpb.TableView) ([]byte, error) {
	var varints [recordCreatedAtMsField + 1]uint64
	var parts [recordCreatedAtMsField + 1][]byte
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
			b = protowire.AppendBytes(protowire.AppendTag(b, f.shown, protowire.BytesType), part)
		case n != 0:
			b = protowire.AppendVarint(protowire.AppendTag(b, f.shown, protowire.VarintType), n)
		}
	}
	return b, err
}
