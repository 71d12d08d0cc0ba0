package store

import (
	"slices"
	"strings"
	"testing"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// TestMemoryOfManyResults checks that query results with paused readers use a limited amount of
// memory together. No row may be lost.
func TestMemoryOfManyResults(t *testing.T) {
	t.Parallel()
	s, err := Open(t.Context(), Config{Folder: t.TempDir(), NodeID: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	body := strings.Repeat("x", 1<<20)
	var buffers []*resultBuffer
	for range 2 * maxTotalResultMemory >> 20 {
		a := newResultBuffer(s)
		for row := range 2 {
			b := &tsdbpb.RowBatch{RowCount: uint32(row) + 1, Columns: []*tsdbpb.ColumnValues{{Strings: []string{body[row*1000:]}}}}
			if added, err := a.add(b); !added || err != nil {
				t.Fatal(added, err)
			}
		}
		a.finish(nil)
		buffers = append(buffers, a)
	}
	if held := s.bufferedBytes.Load(); held > maxTotalResultMemory || held < maxTotalResultMemory/2 {
		t.Errorf("%d results have %d MiB in memory, want up to %d", len(buffers), held>>20, maxTotalResultMemory>>20)
	}
	for i, a := range buffers {
		if i%2 == 0 { // the other buffers are closed early
			var rows []uint32
			for b, err := a.nextBatch(t.Context()); b != nil || err != nil; b, err = a.nextBatch(t.Context()) {
				if err != nil {
					t.Fatal(err)
				}
				rows = append(rows, b.GetRowCount())
			}
			if !slices.Equal(rows, []uint32{1, 2}) {
				t.Errorf("result %d has the batches %v", i, rows)
			}
		}
		if err := a.close(); err != nil {
			t.Error(err)
		}
	}
	if s.bufferedBytes.Load() != 0 || s.spooledBytes.Load() != 0 {
		t.Errorf("%d bytes in memory and %d in files are still counted", s.bufferedBytes.Load(), s.spooledBytes.Load())
	}
}
