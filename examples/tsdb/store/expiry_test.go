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

func TestRowsWithEqualTimesExpireInSteps(t *testing.T) {
	t.Parallel()
	for _, hasKey := range []bool{true, false} {
		s := nextVersion(keyed())
		if s.TtlMs = 1000; !hasKey {
			s.PrimaryKey = nil
		}
		r := create(t, open(t, t.TempDir()), definition(s))
		var rows [][]any
		for i := range 6000 {
			rows = append(rows, []any{fmt.Sprint(i), int64(1), 0.5})
		}
		write(t, r, "old", rowsOf(t, s, rows...))
		for _, want := range []int{3500, 1000, 0} {
			expiry, err := r.NextExpiry(t.Context(), time.Unix(2, 0))
			must(t, err)
			write(t, r, fmt.Sprint(want), expiry)
			if left := len(query(t, r, &tsdbpb.QueryRequest{})); left != want {
				t.Errorf("with a key: %t: a step leaves %d rows, want %d", hasKey, left, want)
			}
		}
	}
}

// Without a primary key, a rollback deletes as many rows from the end as the write has added.
func TestRollbackAfterALocalExpiryKeepsOtherRows(t *testing.T) {
	t.Parallel()
	s := nextVersion(keyed())
	s.TtlMs, s.PrimaryKey = 1000, nil
	r := create(t, open(t, t.TempDir()), definition(s))
	write(t, r, "committed", rowsOf(t, s, []any{"old", int64(1), 0.5}, []any{"new", int64(time.Hour), 0.5}))
	must(t, r.UpdateState(t.Context(), func(s *store.State) error { s.Committed = 1; return nil }))
	committed := r.State().LastPosition()
	write(t, r, "open", rowsOf(t, s, []any{"old", int64(1), 0.5}))
	_, err := r.ExpireLocally(t.Context(), time.Unix(2, 0))
	must(t, err)
	_, _, err = r.Replay(t.Context(), store.LogBatch{Epoch: committed.Epoch + 1, EpochStart: 1, Previous: committed})
	must(t, err)
	if left := query(t, r, &tsdbpb.QueryRequest{Columns: []string{"host"}}); len(left) != 1 || !strings.Contains(fmt.Sprint(left), "new") {
		t.Errorf("the rows are %v", left)
	}
}
