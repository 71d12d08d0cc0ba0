// Package rowsize limits the size of a row, so that one response of a datanode can hold it.
package rowsize

import (
	"fmt"
	"slices"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// Max is the limit for the strings and bytes of one row together, in bytes.
const Max = 64 << 20

// uncheckedBytes, divided by the number of text columns, is the size of a value that merges without
// a check. Even if a table gets 1,000 columns one by one, such values add less than 1 MiB to a row.
// A response has space for that.
const uncheckedBytes = 128 << 10

// ErrTooLarge refuses a row beyond Max.
var ErrTooLarge = fmt.Errorf("the row would have more than %d MiB, which no query could return", Max>>20)

// Suspects returns the rows of a write that must be compared with their stored rows, because the
// merged rows may exceed Max. The indexes ascend.
func Suspects(s *metasrvpb.TableSchema, rows *tsdbpb.RowBatch) (suspects []int) {
	if !rows.GetMerge() || len(s.GetPrimaryKey()) == 0 {
		return nil
	}
	textColumns := 0
	for _, c := range s.GetColumns() {
		if isText(c.GetType()) {
			textColumns++
		}
	}
	unchecked := uncheckedBytes / max(1, textColumns)
	for _, c := range rows.GetColumns() {
		if longest(c.GetStrings()) <= unchecked && longest(c.GetByteStrings()) <= unchecked {
			continue
		}
		for row, v := range batch.Values(c) {
			if len(batch.ToTyped(c.GetType(), v).Text()) > unchecked {
				suspects = append(suspects, row)
			}
		}
	}
	slices.Sort(suspects)
	return slices.Compact(suspects)
}

func isText(t metasrvpb.DataType) bool {
	return t == metasrvpb.DataType_DATA_TYPE_STRING || t == metasrvpb.DataType_DATA_TYPE_BYTES
}

func longest[T string | []byte](values []T) (bytes int) {
	for _, v := range values {
		bytes = max(bytes, len(v))
	}
	return bytes
}

// Merge measures a row before and after a merge.
type Merge struct{ before, after int }

// Add counts one column. A NULL in next keeps the stored value.
func (m *Merge) Add(stored, next partition.Value) {
	if next.IsNull() {
		next = stored
	}
	m.before += len(stored.Text())
	m.after += len(next.Text())
}

// Overflows reports whether the row grows beyond Max. A row that is too large already may shrink.
func (m *Merge) Overflows() bool { return m.after > max(Max, m.before) }
