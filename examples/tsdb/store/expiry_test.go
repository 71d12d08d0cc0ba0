package store_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

// TestExpiryFreesTheDisk lets all rows but the last ten expire, in the table and in the log.
func TestExpiryFreesTheDisk(t *testing.T) {
	t.Parallel()
	s := nextVersion(keyed())
	s.TtlMs = 1000
	r := create(t, open(t, t.TempDir()), definition(s))
	var rows [][]any
	for i := range int64(6010) {
		rows = append(rows, []any{strings.Repeat("h", 200), i, 0.5})
	}
	write(t, r, "old", rowsOf(t, s, rows[:6000]...))
	write(t, r, "new", rowsOf(t, s, rows[6000:]...))
	must(t, r.Flush(t.Context()))
	full, now, records := r.Size(), time.Unix(1, 6000), 0
	for ; ; records++ {
		expiry, err := r.NextExpiry(t.Context(), now)
		if must(t, err); expiry == nil {
			break
		}
		write(t, r, fmt.Sprint(records), expiry)
	}
	if left := len(query(t, r, &tsdbpb.QueryRequest{})); left != 10 || r.State().Rows != 10 || records != 3 {
		t.Errorf("%d records leave %d rows, counted as %d; want 3 and 10", records, left, r.State().Rows)
	}
	for _, c := range []struct{ committed, pinned, first uint64 }{{0, 0, 1}, {5, 1, 1}, {5, 0, 2}} {
		must(t, r.UpdateState(t.Context(), func(s *store.State) error { s.Committed = c.committed; return nil }))
		r.PinLogFrom(c.pinned)
		if must(t, r.FreeExpiredSpace(t.Context(), now)); r.State().LogFirst != c.first {
			t.Errorf("%+v: the log begins at %d", c, r.State().LogFirst)
		}
	}
	if r.Size() > full/20 {
		t.Errorf("%d of %d bytes are left", r.Size(), full)
	}
}
