package sparse

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// appendCells encodes the cells of the key, or the other cells. A cell is two varints: the column
// with a bit for NULL, and then a number or the length of the text that follows.
func (r *Rows) appendCells(b []byte, row Row, ofKey bool) []byte {
	for _, cell := range row {
		c, v := r.columns[cell.Column], cell.Value
		if c.isKey != ofKey || ofKey && v == c.missing() {
			continue
		}
		tag, number := uint64(cell.Column)<<1, v.Uint64()+uint64(len(v.Text()))
		if v.IsNull() {
			tag |= 1
		}
		if c.GetType() == metasrvpb.DataType_DATA_TYPE_FLOAT64 {
			number = bits.ReverseBytes64(number) // round numbers end in zeros
		}
		b = append(binary.AppendUvarint(binary.AppendUvarint(b, tag), number), v.Text()...)
	}
	return b
}

// addCells decodes cells, and adds those to row whose columns it lacks.
func (r *Rows) addCells(row Row, d decoder) Row {
	for d != "" {
		tag, number := d.number(), d.number()
		cell := Cell{Column: int(tag >> 1)}
		if tag&1 == 0 {
			cell.Value = d.value(r.columns[cell.Column].GetType(), number)
		}
		if i, found := row.search(cell.Column); !found {
			row = slices.Insert(row, i, cell)
		}
	}
	return row
}

// decoder is the unread part of a record.
type decoder string

func (d *decoder) number() (n uint64) {
	for shift := 0; ; shift += 7 {
		b := d.text(1)[0]
		if n |= uint64(b&0x7f) << shift; b < 0x80 {
			return n
		}
	}
}

func (d *decoder) text(bytes uint64) (text string) {
	text, *d = string((*d)[:bytes]), (*d)[bytes:]
	return text
}

func (d *decoder) value(t metasrvpb.DataType, number uint64) partition.Value {
	switch t {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		return partition.Bool(number != 0)
	case metasrvpb.DataType_DATA_TYPE_INT64:
		return partition.Int64(int64(number))
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		return partition.Uint64(number)
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		return partition.Float64(math.Float64frombits(bits.ReverseBytes64(number)))
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		return partition.Timestamp(int64(number))
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		return partition.Bytes([]byte(d.text(number)))
	}
	return partition.String(d.text(number))
}

// FromDense converts a value for each column, in the storage types of package column, to a Row. It
// reuses the memory of buffer. It returns INVALID_ARGUMENT if a value doesn't fit its column.
func (r *Rows) FromDense(values []any, buffer Row) (Row, error) {
	if len(values) != len(r.columns) {
		return nil, metasrv.InvalidArgument("rows", "a row has %d values for %d columns", len(values), len(r.columns))
	}
	row := buffer[:0]
	for i, v := range values {
		if ts, ok := v.(column.Timestamp); ok {
			v = int64(ts)
		}
		c := r.columns[i]
		switch typed := batch.ToTyped(c.GetType(), v); {
		case v == nil && c.isKey:
			return nil, metasrv.InvalidArgument("rows", "column %q can't be NULL", c.GetName())
		case v == nil:
		case typed.Type() != c.GetType():
			return nil, metasrv.InvalidArgument("rows", "column %q is %s, not %T", c.GetName(), c.GetType(), v)
		default:
			row = append(row, Cell{i, typed})
		}
	}
	return row, nil
}

// toStored returns v in the storage types of package column.
func toStored(v partition.Value) any {
	if v.Type() == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
		return column.Timestamp(v.Int64())
	}
	return batch.FromTyped(v)
}

// Dense returns all rows in the form that FromDense takes.
func (r *Rows) Dense() [][]any {
	dense := make([][]any, r.Len())
	for i := range dense {
		row := r.Row(i, nil)
		for c := range r.columns {
			dense[i] = append(dense[i], toStored(r.Value(row, c)))
		}
	}
	return dense
}
