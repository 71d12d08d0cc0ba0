package sparse

import (
	"bytes"
	"iter"
	"slices"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// A batch ends when it reaches one of these limits. It has an entry for each row in each of its
// columns. The entries for missing values are padding.
const (
	BatchBytes   = 2 << 20
	batchRows    = 10_000
	batchPadding = 1 << 20
)

// entryBytes returns the size of an entry of the column in a request, without its text.
func (c columnState) entryBytes() int {
	if c.GetType() == metasrvpb.DataType_DATA_TYPE_STRING || c.GetType() == metasrvpb.DataType_DATA_TYPE_BYTES {
		return 2
	}
	return 8
}

func (c columnState) isRequired() bool { return c.isKey || !c.GetNullable() }

// width returns the number of columns that a batch of all rows would have, and their entryBytes.
func (r *Rows) width() (columns, rowBytes int) {
	for _, c := range r.columns {
		if c.values > 0 || c.isRequired() {
			columns, rowBytes = columns+1, rowBytes+c.entryBytes()
		}
	}
	return columns, rowBytes
}

// BatchMemory estimates the memory, in bytes, for sending some of the rows one batch at a time.
func (r *Rows) BatchMemory(rows int) int {
	const entryMemory, largestBatch = 20, 8 * BatchBytes
	columns, _ := r.width()
	return min(min(rows, batchRows)*(columns*entryMemory+r.payload/r.Len()), largestBatch)
}

// Batches divides the rows with the given indexes into batches, and yields each with its indexes. A
// batch omits the nullable columns that none of its rows has. Batches may reorder indexes.
func (r *Rows) Batches(indexes []int) iter.Seq2[[]int, *tsdbpb.RowBatch] {
	if columns, rowBytes := r.width(); len(indexes)*rowBytes > batchPadding && columns*r.Len() > 4*r.values {
		r.groupSimilar(indexes)
	}
	return func(yield func([]int, *tsdbpb.RowBatch) bool) {
		for rest := indexes; len(rest) > 0; {
			n, used := r.planBatch(rest[:min(len(rest), batchRows)])
			if !yield(rest[:n], r.batch(rest[:n], used)) {
				return
			}
			rest = rest[n:]
		}
	}
}

// groupSimilar sorts rows by their rarest column, so that the rows of a batch share their columns.
func (r *Rows) groupSimilar(indexes []int) {
	groups := make([][]uint32, len(r.columns))
	var row Row
	for _, i := range indexes {
		row = r.Row(i, row)
		rarest, fewest := 0, r.values
		for _, c := range row {
			if n := r.columns[c.Column].values; n < fewest && !c.Value.IsNull() {
				rarest, fewest = c.Column, n
			}
		}
		groups[rarest] = append(groups[rarest], uint32(i))
	}
	for at, i := range slices.Concat(groups...) {
		indexes[at] = int(i)
	}
}

// planBatch returns how many of the rows form the next batch, and the columns of that batch.
func (r *Rows) planBatch(indexes []int) (rows int, used []bool) {
	used = make([]bool, len(r.columns))
	var rowBytes, filledBytes, textBytes int
	for i, c := range r.columns {
		if used[i] = c.isRequired() || i == 0; used[i] { // a batch needs a column
			rowBytes += c.entryBytes()
		}
	}
	var row Row
	for ; rows < len(indexes) && rows*rowBytes+textBytes < BatchBytes; rows++ {
		row = slices.DeleteFunc(r.Row(indexes[rows], row), func(c Cell) bool { return c.Value.IsNull() })
		for _, c := range row {
			entry := r.columns[c.Column].entryBytes()
			filledBytes, textBytes = filledBytes+entry, textBytes+len(c.Value.Text())
			if !used[c.Column] {
				rowBytes += entry
			}
		}
		if (rows+1)*rowBytes-filledBytes > batchPadding {
			break
		}
		for _, c := range row {
			used[c.Column] = true
		}
	}
	return rows, used
}

func (r *Rows) batch(indexes []int, used []bool) *tsdbpb.RowBatch {
	rows := len(indexes)
	columns := make([]*tsdbpb.ColumnValues, len(r.columns))
	for i, c := range r.columns {
		if !used[i] {
			continue
		}
		columns[i] = &tsdbpb.ColumnValues{Name: c.GetName(), Type: c.GetType()}
		setValue(columns[i], rows, 0, partition.Null())
		if !c.isKey {
			columns[i].Nulls = append(bytes.Repeat([]byte{0xff}, rows/8), 1<<(rows%8)-1)
		}
	}
	var row Row
	for at, i := range indexes {
		row = r.Row(i, row)
		for _, c := range row {
			if !c.Value.IsNull() {
				setValue(columns[c.Column], rows, at, c.Value)
			}
		}
	}
	columns = slices.DeleteFunc(columns, func(c *tsdbpb.ColumnValues) bool { return c == nil })
	for _, c := range columns {
		c.Nulls = bytes.TrimRight(c.GetNulls(), "\x00")
	}
	return &tsdbpb.RowBatch{RowCount: uint32(rows), Columns: columns}
}

// setValue sets an entry of c, and clears its bit for NULL. The first call allocates all entries.
func setValue(c *tsdbpb.ColumnValues, rows, at int, v partition.Value) {
	if c.Nulls != nil {
		c.Nulls[at/8] &^= 1 << (at % 8)
	}
	switch c.GetType() {
	case metasrvpb.DataType_DATA_TYPE_BOOL:
		allocated(&c.Bools, rows)[at] = v.Int64() != 0
	case metasrvpb.DataType_DATA_TYPE_INT64:
		allocated(&c.Int64S, rows)[at] = v.Int64()
	case metasrvpb.DataType_DATA_TYPE_UINT64:
		allocated(&c.Uint64S, rows)[at] = v.Uint64()
	case metasrvpb.DataType_DATA_TYPE_FLOAT64:
		allocated(&c.Float64S, rows)[at] = v.Float64()
	case metasrvpb.DataType_DATA_TYPE_STRING:
		allocated(&c.Strings, rows)[at] = v.Text()
	case metasrvpb.DataType_DATA_TYPE_BYTES:
		allocated(&c.ByteStrings, rows)[at] = []byte(v.Text())
	case metasrvpb.DataType_DATA_TYPE_TIMESTAMP:
		allocated(&c.Timestamps, rows)[at] = v.Int64()
	}
}

func allocated[T any](list *[]T, length int) []T {
	if *list == nil {
		*list = make([]T, length)
	}
	return *list
}
