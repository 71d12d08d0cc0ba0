package sparse

import (
	"iter"
	"slices"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// A batch ends when it reaches one of these limits. Padding is what batch.Dense adds for NULLs.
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
	b, columns := &tsdbpb.RowBatch{RowCount: uint32(len(indexes))}, make([]*tsdbpb.ColumnValues, len(r.columns))
	for i, c := range r.columns {
		if used[i] {
			columns[i] = &tsdbpb.ColumnValues{Name: c.GetName(), Type: c.GetType()}
			b.Columns = append(b.Columns, columns[i])
		}
	}
	var row Row
	for at, i := range indexes {
		row = r.Row(i, row)
		for _, c := range row {
			batch.AppendSparse(columns[c.Column], at, c.Value)
		}
	}
	for i, c := range columns {
		if c == nil || !r.columns[i].isKey && len(c.GetSparseRows()) > 0 && len(c.GetSparseRows()) <= len(indexes)/2 {
			continue
		}
		if batch.Pad(c, len(indexes)); r.columns[i].isKey {
			c.Nulls = nil // a row omits its empty tags
		}
	}
	return b
}
