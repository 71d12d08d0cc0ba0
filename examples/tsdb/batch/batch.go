// Package batch creates and reads row batches. A row batch stores its rows column by column.
//
// A value is a bool, int64, uint64, float64, string or []byte. In a TIMESTAMP column, it is an
// int64 with the nanoseconds since 1970-01-01 UTC. nil is NULL.
package batch

import (
	"fmt"
	"math"
	"slices"

	"github.com/metasrv/metasrv"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Builder collects rows into batches with the same columns. Use New to create a Builder.
type Builder struct {
	columns []*metasrvpb.Column
	batch   *tsdbpb.RowBatch
	bytes   int
}

// New returns an empty builder for rows with the given columns.
func New(columns []*metasrvpb.Column) *Builder {
	b := &Builder{columns: columns}
	b.reset()
	return b
}

func (b *Builder) reset() {
	b.bytes = 0
	b.batch = &tsdbpb.RowBatch{Columns: make([]*tsdbpb.ColumnValues, len(b.columns))}
	for i, c := range b.columns {
		b.batch.Columns[i] = &tsdbpb.ColumnValues{Name: c.GetName(), Type: c.GetType()}
	}
}

// Len returns the number of collected rows.
func (b *Builder) Len() int { return int(b.batch.GetRowCount()) }

// Bytes returns the approximate size of the collected rows in bytes.
func (b *Builder) Bytes() int { return b.bytes }

// Append adds a row with one value for each column. If a value has the wrong type, Append adds
// nothing and returns an INVALID_ARGUMENT that names the column.
func (b *Builder) Append(values []any) error {
	if len(values) != len(b.columns) {
		return metasrv.InvalidArgument("rows", "a row has %d values for %d columns", len(values), len(b.columns))
	}
	for i, v := range values {
		if !hasType(b.columns[i].GetType(), v) {
			return metasrv.InvalidArgument("rows", "column %q is %s, not %T",
				b.columns[i].GetName(), b.columns[i].GetType(), v)
		}
	}
	row := b.Len()
	for i, v := range values {
		b.bytes += appendValue(b.batch.Columns[i], row, v)
	}
	b.batch.RowCount++
	return nil
}

// Take returns the collected rows and empties the builder.
func (b *Builder) Take() *tsdbpb.RowBatch {
	out := b.batch
	b.reset()
	return out
}

func hasType(t metasrvpb.DataType, v any) bool {
	ok := v == nil
	switch t {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		_, is := v.(bool)
		return ok || is
	case metasrvpb.DataType_DATA_TYPE_INT64, metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		_, is := v.(int64)
		return ok || is
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		_, is := v.(uint64)
		return ok || is
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		_, is := v.(float64)
		return ok || is
	case metasrvpb.DataType_DATA_TYPE_STRING:
		_, is := v.(string)
		return ok || is
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		_, is := v.([]byte)
		return ok || is
	}
	return false
}

// appendValue appends a value and returns its size in bytes. For NULL, it appends the zero value
// and sets the null bit.
func appendValue(c *tsdbpb.ColumnValues, row int, v any) int {
	if v == nil {
		c.Nulls = append(c.Nulls, make([]byte, max(0, row/8+1-len(c.Nulls)))...)
		c.Nulls[row/8] |= 1 << (row % 8)
	}
	size := 8
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		x, _ := v.(bool)
		c.Bools, size = append(c.Bools, x), 1
	case metasrvpb.DataType_DATA_TYPE_INT64:
		x, _ := v.(int64)
		c.Int64S = append(c.Int64S, x)
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		x, _ := v.(uint64)
		c.Uint64S = append(c.Uint64S, x)
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		x, _ := v.(float64)
		c.Float64S = append(c.Float64S, x)
	case metasrvpb.DataType_DATA_TYPE_STRING:
		x, _ := v.(string)
		c.Strings, size = append(c.Strings, x), len(x)+2
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		x, _ := v.([]byte)
		c.ByteStrings, size = append(c.ByteStrings, x), len(x)+2
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		x, _ := v.(int64)
		c.Timestamps = append(c.Timestamps, x)
	}
	return size
}

// IsNull reports whether the value of a column in the given row is NULL.
func IsNull(c *tsdbpb.ColumnValues, row int) bool {
	_, ok := entryOf(c, row)
	return !ok
}

// entryOf returns the position of a row in the list of c, or false for NULL.
func entryOf(c *tsdbpb.ColumnValues, row int) (int, bool) {
	if isSparse(c) {
		return slices.BinarySearch(c.GetSparseRows(), uint32(row))
	}
	return row, row/8 >= len(c.GetNulls()) || c.GetNulls()[row/8]&(1<<(row%8)) == 0
}

// Value returns the value of c in the given row, or nil for NULL. c must come from a Builder, or
// from a batch that passed Check or CheckShape.
func Value(c *tsdbpb.ColumnValues, row int) any {
	if entry, ok := entryOf(c, row); ok {
		return entryValue(c, entry)
	}
	return nil
}

func entryValue(c *tsdbpb.ColumnValues, entry int) any {
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		return c.GetBools()[entry]
	case metasrvpb.DataType_DATA_TYPE_INT64:
		return c.GetInt64S()[entry]
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		return c.GetUint64S()[entry]
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return c.GetFloat64S()[entry]
	case metasrvpb.DataType_DATA_TYPE_STRING:
		return c.GetStrings()[entry]
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		return c.GetByteStrings()[entry]
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return c.GetTimestamps()[entry]
	}
	return nil
}

// CheckShape checks that every column has a known type and one value for each row. Otherwise it
// returns INVALID_ARGUMENT. After this check, Value can't fail.
func CheckShape(b *tsdbpb.RowBatch) error {
	rows, omitted := int(b.GetRowCount()), 0
	for _, c := range b.GetColumns() {
		n, known := valueCount(c)
		if !known {
			return metasrv.InvalidArgument("rows", "column %q has the unknown type %s", c.GetName(), c.GetType())
		}
		if isSparse(c) {
			if n != len(c.GetSparseRows()) || !hasValidRows(c, b.GetRowCount()) {
				return metasrv.InvalidArgument("rows", "column %q has invalid sparse rows", c.GetName())
			}
		} else if n != rows {
			return metasrv.InvalidArgument("rows", "column %q has %d values of type %s for %d rows",
				c.GetName(), n, c.GetType(), rows)
		}
		if omitted += rows - n; omitted > maxOmittedNulls {
			return metasrv.InvalidArgument("rows", "have more than %d NULLs in sparse columns", maxOmittedNulls)
		}
	}
	return nil
}

// CheckColumns checks that the response b is empty, or is well-formed and has exactly the given
// columns.
func CheckColumns(b *tsdbpb.RowBatch, columns []*metasrvpb.Column) error {
	if b.GetRowCount() == 0 {
		return nil
	}
	if err := CheckShape(b); err != nil {
		return err
	}
	if got, want := len(b.GetColumns()), len(columns); got != want {
		return fmt.Errorf("the response has %d columns, %d were asked for", got, want)
	}
	for i, c := range columns {
		if got := b.GetColumns()[i]; got.GetName() != c.GetName() || got.GetType() != c.GetType() {
			return fmt.Errorf("the response has column %s %s in place of %s %s",
				got.GetName(), got.GetType(), c.GetName(), c.GetType())
		}
	}
	return nil
}

// Check returns INVALID_ARGUMENT unless the batch can be stored in a table with the given schema.
// The error names the column. Each column must exist in the table, have the right type and appear
// only once. NaN is never allowed, and NULL only where the schema allows it.
func Check(b *tsdbpb.RowBatch, schema *metasrvpb.TableSchema) error {
	if b.GetRowCount() == 0 {
		return metasrv.InvalidArgument("rows", "is empty")
	}
	if err := CheckShape(b); err != nil {
		return err
	}
	given := make(map[string]*tsdbpb.ColumnValues, len(b.GetColumns()))
	for _, c := range b.GetColumns() {
		if given[c.GetName()] != nil {
			return metasrv.InvalidArgument("rows", "column %q is given twice", c.GetName())
		}
		given[c.GetName()] = c
	}
	for _, column := range schema.GetColumns() {
		if err := checkColumn(given[column.GetName()], column, schema); err != nil {
			return err
		}
		delete(given, column.GetName())
	}
	for name := range given {
		return metasrv.InvalidArgument("rows", "the table has no column %q", name)
	}
	return nil
}

func checkColumn(c *tsdbpb.ColumnValues, column *metasrvpb.Column, schema *metasrvpb.TableSchema) error {
	name := column.GetName()
	needed := IsRequiredColumn(schema, column)
	switch {
	case c == nil && column.GetId() != 0 && column.GetOriginalName() == "":
		return nil // the caller's schema is older than the column
	case c == nil && needed:
		return metasrv.InvalidArgument("rows", "column %q is missing and can't be NULL", name)
	case c == nil:
		return nil
	case c.GetType() != column.GetType():
		return metasrv.InvalidArgument("rows", "column %q is %s, not %s", name, column.GetType(), c.GetType())
	}
	if needed && (isSparse(c) || slices.ContainsFunc(c.GetNulls(), func(bits byte) bool { return bits != 0 })) {
		return metasrv.InvalidArgument("rows", "column %q can't be NULL", name)
	}
	if slices.ContainsFunc(c.GetFloat64S(), math.IsNaN) {
		return metasrv.InvalidArgument("rows", "column %q contains NaN", name)
	}
	return nil
}

// IsRequiredColumn reports whether column must have a value in every row, because it is NOT NULL or
// part of the primary key.
func IsRequiredColumn(schema *metasrvpb.TableSchema, column *metasrvpb.Column) bool {
	return !column.GetNullable() || slices.Contains(schema.GetPrimaryKey(), column.GetName())
}

func valueCount(c *tsdbpb.ColumnValues) (n int, known bool) {
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		return len(c.GetBools()), true
	case metasrvpb.DataType_DATA_TYPE_INT64:
		return len(c.GetInt64S()), true
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		return len(c.GetUint64S()), true
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return len(c.GetFloat64S()), true
	case metasrvpb.DataType_DATA_TYPE_STRING:
		return len(c.GetStrings()), true
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		return len(c.GetByteStrings()), true
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return len(c.GetTimestamps()), true
	}
	return 0, false
}

// Literal returns the Go value of the filter operand v. It returns INVALID_ARGUMENT if v doesn't
// have the type t.
func Literal(v *metasrvpb.Value, t metasrvpb.DataType) (any, error) {
	var got any
	switch x := v.GetKind().(type) {
	case *metasrvpb.Value_BoolValue:
		got = x.BoolValue
	case *metasrvpb.Value_Int64Value:
		if t != metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			got = x.Int64Value
		}
	case *metasrvpb.Value_Uint64Value:
		got = x.Uint64Value
	case *metasrvpb.Value_Float64Value:
		if !math.IsNaN(x.Float64Value) {
			got = x.Float64Value
		}
	case *metasrvpb.Value_StringValue:
		got = x.StringValue
	case *metasrvpb.Value_BytesValue:
		got = append([]byte{}, x.BytesValue...)
	case *metasrvpb.Value_TimestampValue:
		if t == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
			got = x.TimestampValue
		}
	}
	if got == nil || !hasType(t, got) {
		return nil, metasrv.InvalidArgument("filters", "%v is no literal of type %s", v, t)
	}
	return got, nil
}
