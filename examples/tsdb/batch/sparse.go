package batch

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// maxOmittedNulls limits the entries that Dense adds to a batch.
const maxOmittedNulls = 4 << 20

func isSparse(c *tsdbpb.ColumnValues) bool { return len(c.GetSparseRows()) > 0 }

// hasValidRows reports whether the sparse rows of c ascend, and are in a batch of the given length.
func hasValidRows(c *tsdbpb.ColumnValues, rows uint32) bool {
	for _, row := range slices.Backward(c.GetSparseRows()) {
		if row >= rows {
			return false
		}
		rows = row
	}
	return len(c.GetNulls()) == 0
}

// Values yields the rows of c that are not NULL, with their values.
func Values(c *tsdbpb.ColumnValues) iter.Seq2[int, any] {
	return func(yield func(int, any) bool) {
		entries, _ := valueCount(c)
		for entry := range entries {
			row := entry
			if isSparse(c) {
				row = int(c.GetSparseRows()[entry])
			} else if IsNull(c, row) {
				continue
			}
			if !yield(row, entryValue(c, entry)) {
				return
			}
		}
	}
}

// Dense returns b if it has no sparse column, and otherwise a copy with an entry for each NULL.
// Release 04c172bf knows only dense batches.
func Dense(b *tsdbpb.RowBatch) *tsdbpb.RowBatch {
	if !slices.ContainsFunc(b.GetColumns(), isSparse) {
		return b
	}
	b = proto.CloneOf(b)
	for _, c := range b.GetColumns() {
		if isSparse(c) {
			Pad(c, int(b.GetRowCount()))
		}
	}
	return b
}

// AppendSparse sets a later row of a sparse or empty column. It ignores NULL.
func AppendSparse(c *tsdbpb.ColumnValues, row int, v partition.Value) {
	if !v.IsNull() {
		AppendTyped(c, len(c.GetSparseRows()), v)
		c.SparseRows = append(c.SparseRows, uint32(row))
	}
}

// Pad gives a sparse or empty column an entry for each of the rows.
func Pad(c *tsdbpb.ColumnValues, rows int) {
	present := c.GetSparseRows()
	if c.SparseRows = nil; len(present) == rows {
		return
	}
	c.Nulls = slices.Repeat([]byte{0xff}, (rows+7)/8)
	for _, row := range present {
		c.Nulls[row/8] &^= 1 << (row % 8)
	}
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		spread(&c.Bools, present, rows)
	case metasrvpb.DataType_DATA_TYPE_INT64:
		spread(&c.Int64S, present, rows)
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		spread(&c.Uint64S, present, rows)
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		spread(&c.Float64S, present, rows)
	case metasrvpb.DataType_DATA_TYPE_STRING:
		spread(&c.Strings, present, rows)
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		spread(&c.ByteStrings, present, rows)
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		spread(&c.Timestamps, present, rows)
	}
}

// spread moves the entries of a sparse column to their rows.
func spread[T any](entries *[]T, present []uint32, rows int) {
	dense := make([]T, rows)
	for i, row := range present {
		dense[row] = (*entries)[i]
	}
	*entries = dense
}
