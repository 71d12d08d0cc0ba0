package store_test

import (
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/internal/pagesums"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// numberIn runs a statement that returns one number in an SQLite file.
func numberIn(t *testing.T, path, statement string) (n int) {
	t.Helper()
	db, err := sql.Open("sqlite", path+"?vfs="+pagesums.VFS)
	must(t, err)
	must(t, errors.Join(db.QueryRowContext(t.Context(), statement).Scan(&n), db.Close()))
	return n
}

// oneSeries is a chunked follower with a series whose chunk is due to be split.
type oneSeries struct{ *filling }

// startSeries writes rows at the times -100 and -50.
func startSeries(t *testing.T) oneSeries {
	s := oneSeries{startFilling(t, firstVersion(keyed()), 1, followerRole)}
	for range 20 {
		s.write(-100, -50)
	}
	s.commit()
	return s
}

func (s oneSeries) replay(rows *tsdbpb.RowBatch, more ...*tsdbpb.LogRecord) error {
	state := s.replica(0).State()
	records := []*tsdbpb.LogRecord{{Epoch: state.LeaderEpoch, Seq: state.StoredSeq + 1, WriteId: fmt.Append(nil, state.StoredSeq), Rows: rows}}
	_, _, err := s.replica(0).Replay(s.t.Context(), store.LogBatch{
		Epoch: state.LeaderEpoch, EpochStart: state.StoredSeq, Previous: state.LastPosition(), Records: append(records, more...),
	})
	return err
}

func (s oneSeries) rows(times ...int64) *tsdbpb.RowBatch {
	var rows [][]any
	for _, at := range times {
		rows = append(rows, []any{"a", at, 0.5})
	}
	return rowsOf(s.t, keyed(), rows...)
}

func (s oneSeries) write(times ...int64) { s.must(s.replay(s.rows(times...))) }
func (s oneSeries) expire(before int64)  { s.must(s.replay(&tsdbpb.RowBatch{ExpireBefore: &before})) }
func (s oneSeries) rollBack()            { (&layouts{filling: s.filling}).rollBack() }

// commit also deletes the chunks that only a rollback has needed.
func (s oneSeries) commit() {
	s.update(s.replica(0), func(state *store.State) { state.Committed = state.StoredSeq })
	s.must(s.replica(0).FreeExpiredSpace(s.t.Context(), time.Now()))
}

// expect checks the rows of r, and that each chunk has rows, covers them, and overlaps no other.
func (s oneSeries) expect(r *store.Replica, want ...int64) {
	s.t.Helper()
	var got []int64
	for _, row := range query(s.t, r, &tsdbpb.QueryRequest{Columns: []string{"t"}}) {
		got = append(got, row[0].(int64))
	}
	s.must(r.FreeExpiredSpace(s.t.Context(), time.Now()))
	invalid := numberIn(s.t, filepath.Join(s.store.Path(), r.File()), `SELECT count(*) FROM chunks AS a
		WHERE (SELECT min(c1 BETWEEN min_time AND max_time) FROM data WHERE chunk = id) IS NOT 1
		OR EXISTS (SELECT 1 FROM chunks WHERE id <> a.id AND min_time <= a.max_time AND max_time >= a.min_time)`)
	if !slices.Equal(got, want) || invalid > 0 {
		s.t.Fatalf("got the times %v and %d invalid chunks, want %v", got, invalid, want)
	}
}

func TestChunkIsSplitOnlyAfterItsRows(t *testing.T) {
	t.Parallel()
	s := startSeries(t)
	s.write(-50, -10, -20) // -50 is stored, and -10 is about to be
	s.expect(s.replica(0), -100, -50, -20, -10)
	s.commit()
	s.expire(0)
	s.write(-30) // a rollback restores later rows
	s.rollBack()
	s.expect(s.replica(0), -100, -50, -20, -10)
	if s.replay(s.rows(1), &tsdbpb.LogRecord{Seq: 1000}) == nil {
		t.Fatal("an invalid record is stored")
	}
	s.write(2) // the split at 1 has failed
	s.expect(s.replica(0), -100, -50, -20, -10, 2)
	want := []int64{-100, -50, -20, -10, 2}
	for at := int64(10); at < 100; at += 3 {
		s.write(at+2, at+1, at)
		want = append(want, at, at+1, at+2)
	}
	s.expect(s.replica(0), want...)
}

func TestRowsReturnToTheTimesOfDeletedChunks(t *testing.T) {
	t.Parallel()
	s := startSeries(t)
	s.write(-10)
	s.rollBack()
	s.commit()
	s.write(-5)
	s.expect(s.replica(0), -100, -50, -5)
	s.write(-60, -4)
	s.expect(s.replica(0), -100, -60, -50, -5, -4)
	s.commit()
	s.expire(-10)
	s.rollBack()
	s.commit()
	s.expect(s.replica(0), -100, -60, -50, -5, -4)
	s.expire(-10)
	s.commit()
	s.write(-70, -5)
	s.expect(s.replica(0), -70, -5, -4)
}

func TestEarlierChunkIsSplitWithinItsTimes(t *testing.T) {
	t.Parallel()
	s := startSeries(t)
	s.write(-10)
	for range 20 {
		s.write(-50)
	}
	s.write(-20, -10)
	s.expect(s.replica(0), -100, -50, -20, -10)
	for range 30 {
		s.rollBack()
		s.write(-10) // is the first time of an empty chunk
	}
	s.expect(s.replica(0), -100, -50, -10)
}

func TestWhichFilesAreChunked(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*metasrvpb.TableSchema){
		"time outside the key": func(s *metasrvpb.TableSchema) { s.PrimaryKey = []string{"host"} },
		"column without an id": func(s *metasrvpb.TableSchema) { s.Columns[2].Id = 0 },
		"time as an integer":   func(s *metasrvpb.TableSchema) { s.Columns[1].Type = typeInt },
	} {
		s := firstVersion(keyed())
		if change(s); create(t, open(t, t.TempDir()), definition(s)).IsChunked() {
			t.Errorf("%s: the file is chunked", name)
		}
	}
}

// The replica is newer than the first record, and its columns are not in the order of their ids.
func TestRecordWithoutAKeyColumn(t *testing.T) {
	t.Parallel()
	s := nextVersion(keyed(), &metasrvpb.Column{Name: "tag", Type: typeString}, column("w", typeFloat))
	s.PrimaryKey = append(s.PrimaryKey, "tag")
	slices.Reverse(s.Columns)
	r, rows := create(t, open(t, t.TempDir()), definition(s)), rowsOf(t, s, []any{2.5, "", 1.5, int64(1), "a"})
	must(t, r.BindColumns(nil, rows))
	write(t, r, "old", rowsOf(t, keyed(), []any{"a", int64(1), 0.5}))
	write(t, r, "new", rows)
	if got := fmt.Sprint(query(t, r, &tsdbpb.QueryRequest{Columns: []string{"v", "w"}})); got != "[[1.5 2.5]]" {
		t.Errorf("got %s", got)
	}
}

func TestFillFollowsRowsThroughChunks(t *testing.T) {
	t.Parallel()
	s := startSeries(t)
	s.createTarget()
	s.fill()
	s.expire(0)
	s.commit()
	s.write(-50) // returns in a new chunk
	s.fill()
	s.expect(s.target(), -50)
	s.must(s.replay(rowsOf(t, keyed(), []any{"never copied", int64(-1), 0.5})))
	s.expire(0)
	s.commit()
	s.fill()
	s.expect(s.target())
}

func TestDamagedValuesAreReported(t *testing.T) {
	t.Parallel()
	for name, blob := range map[string]string{"cut off": "0d00", "unknown kind": "0f00", "column twice": "0c020c04", "other type": "0e0161"} {
		for _, q := range []*tsdbpb.QueryRequest{
			{Columns: []string{"v"}}, {Filters: filter("v", tsdbpb.Comparison_COMPARISON_GT, partition.Float64(0))},
		} {
			s := open(t, t.TempDir())
			r := create(t, s, definition(firstVersion(keyed())))
			scrape(t, r, 1, 0, 1)
			numberIn(t, filepath.Join(s.Path(), r.File()), "UPDATE data SET fields = x'"+blob+"' RETURNING 1")
			if err := r.Query(t.Context(), q, func(*tsdbpb.RowBatch) error { return nil }); !errors.Is(err, store.ErrDamaged) || r.DamageError() == nil {
				t.Errorf("%s, %v: got %v, and the damage %v", name, q, err, r.DamageError())
			}
		}
	}
}

// SQLite limits the tables of a join, and the depth of an expression.
func TestSeriesWithManyTags(t *testing.T) {
	t.Parallel()
	for _, tags := range []int{70, 997} {
		s, row := keyed(), []any{"a", int64(1), 0.5}
		q := &tsdbpb.QueryRequest{Columns: []string{"t"}, Order: []*tsdbpb.Order{{Column: "t"}}, Limit: 1}
		for i := range tags {
			name := fmt.Sprint("tag", i)
			s.Columns, s.PrimaryKey, row = append(s.Columns, column(name, typeString)), slices.Insert(s.PrimaryKey, i, name), append(row, "x")
			if i < 70 {
				q.Filters = append(q.Filters, filter(name, tsdbpb.Comparison_COMPARISON_EQ, partition.String("x"))...)
			}
		}
		r := create(t, open(t, t.TempDir()), definition(firstVersion(s)))
		write(t, r, "a", rowsOf(t, s, row))
		if rows := query(t, r, q); len(rows) != 1 {
			t.Errorf("%d tags: got %v", tags, rows)
		}
	}
}

// The time to live may be raised between two steps, so each step must leave the same rows.
func TestLayoutsExpireTheSameRows(t *testing.T) {
	t.Parallel()
	s := nextVersion(keyed())
	s.TtlMs = 1000
	plain, chunked := create(t, open(t, t.TempDir()), definition(keyed())), create(t, open(t, t.TempDir()), definition(s))
	must(t, plain.SetTable(t.Context(), &metasrvpb.Table{Schema: s}))
	var rows [][]any
	for i := range 4500 {
		rows = append(rows, []any{fmt.Sprint(9999 - i), int64(i / 1500), 0.5})
	}
	next, byHost := rowsOf(t, s, rows...), &tsdbpb.QueryRequest{Columns: []string{"host"}, Order: []*tsdbpb.Order{{Column: "host"}}}
	for must(t, plain.BindColumns(nil, next)); next != nil; {
		appendUnlogged(t, plain, next)
		appendUnlogged(t, chunked, next)
		if fmt.Sprint(query(t, plain, byHost)) != fmt.Sprint(query(t, chunked, byHost)) {
			t.Fatalf("the replicas differ after a step that leaves %d rows", plain.State().Rows)
		}
		var err error
		next, err = plain.NextExpiry(t.Context(), time.Unix(2, 0))
		must(t, err)
	}
}

// A leader with two segments must leave no backlog for one transaction of a chunked follower.
func TestLayoutsExpireInEqualSteps(t *testing.T) {
	t.Parallel()
	s := nextVersion(keyed(), &metasrvpb.Column{Name: "tag", Type: typeString})
	s.TtlMs, s.PrimaryKey = 1000, append(s.PrimaryKey, "tag")
	plain, chunked := create(t, open(t, t.TempDir()), definition(keyed())), create(t, open(t, t.TempDir()), definition(s))
	must(t, plain.SetTable(t.Context(), &metasrvpb.Table{Schema: s}))
	var rows [][]any
	for i := range 5400 {
		rows = append(rows, []any{fmt.Sprint(i % 60), int64(i / 60), 0.5, []string{"x", ""}[i/2700]})
	}
	next := rowsOf(t, s, rows...)
	for must(t, plain.BindColumns(nil, next)); next != nil; {
		appendUnlogged(t, plain, next)
		appendUnlogged(t, chunked, next)
		if a, b := plain.State().Rows, chunked.State().Rows; a != b {
			t.Fatalf("the replicas have %d and %d rows", a, b)
		}
		var err error
		next, err = plain.NextExpiry(t.Context(), time.Unix(2, 0))
		must(t, err)
	}
}
