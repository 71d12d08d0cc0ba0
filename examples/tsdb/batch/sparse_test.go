package batch_test

import (
	"errors"
	"testing"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestInvalidSparseColumnsAreRefused(t *testing.T) {
	check := func(nullable bool, rows ...uint32) error {
		const integer = metasrvpb.DataType_DATA_TYPE_INT64
		c := &tsdbpb.ColumnValues{Name: "v", Type: integer, Int64S: []int64{1, 2}, SparseRows: rows}
		schema := &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{{Name: "v", Type: integer, Nullable: nullable}}}
		return batch.Check(&tsdbpb.RowBatch{RowCount: 4, Columns: []*tsdbpb.ColumnValues{c}}, schema)
	}
	if err := check(true, 0, 3); err != nil {
		t.Fatal(err)
	}
	for name, err := range map[string]error{
		"not nullable": check(false, 0, 3), "beyond the batch": check(true, 0, 4), "twice": check(true, 1, 1),
		"descending": check(true, 2, 1), "too few values": check(true, 0, 1, 2),
		"too many NULLs": batch.CheckShape(&tsdbpb.RowBatch{RowCount: 1 << 31, Columns: []*tsdbpb.ColumnValues{
			{Type: metasrvpb.DataType_DATA_TYPE_INT64, Int64S: []int64{1}, SparseRows: []uint32{0}},
		}}),
	} {
		if !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%s: got %v, want INVALID_ARGUMENT", name, err)
		}
	}
}
