package store_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// scrape writes the rows of some hosts from one time to another, with the columns of keyed.
func scrape(t *testing.T, r *store.Replica, hosts int, from, to int64) {
	var rows [][]any
	for host := range hosts {
		for at := from; at < to; at++ {
			rows = append(rows, []any{fmt.Sprintf("%040d", host), at, 0.5})
		}
	}
	appendUnlogged(t, r, rowsOf(t, keyed(), rows...))
}

func appendUnlogged(t *testing.T, r *store.Replica, rows *tsdbpb.RowBatch) {
	if _, err := r.Append(t.Context(), 2, []store.Write{{ID: fmt.Append(nil, r.State().StoredSeq), Rows: rows}}, false, 0); err != nil {
		t.Fatal(err)
	}
}

func flushedSize(t *testing.T, r *store.Replica) uint64 {
	if err := r.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	return r.Size()
}

func TestCostOfASampleInAWideTable(t *testing.T) {
	t.Parallel()
	const hosts, scrapes = 500, 80
	s, schema := open(t, t.TempDir()), keyed()
	for i := range 180 {
		schema.Columns = append(schema.Columns, column(fmt.Sprint("label", i), typeString))
	}
	r := create(t, s, definition(firstVersion(schema)))
	empty := flushedSize(t, r)
	var stored, logged uint64
	for at := range int64(scrapes) {
		scrape(t, r, hosts, at, at+1)
		wal, err := os.Stat(filepath.Join(s.Path(), r.File()+"-wal"))
		if err != nil {
			t.Fatal(err)
		}
		stored, logged = flushedSize(t, r), logged+uint64(wal.Size())
	}
	if stored, logged := stored/(hosts*scrapes), logged/(hosts*scrapes); stored > 60 || logged > 600 {
		t.Errorf("a sample takes %d bytes, and %d bytes of the write-ahead log", stored, logged)
	}
	appendUnlogged(t, r, &tsdbpb.RowBatch{ExpireBefore: new(int64(scrapes))})
	if err := r.FreeExpiredSpace(t.Context(), time.Now()); err != nil {
		t.Fatal(err)
	}
	if size := flushedSize(t, r); size > empty {
		t.Errorf("the file has %d bytes after all rows have expired, and had %d without rows", size, empty)
	}
}

func TestEndsOfSeriesAreFoundByKey(t *testing.T) {
	t.Parallel()
	at, byHost := &tsdbpb.Term{Column: "t", BucketNs: 2}, []*tsdbpb.Term{{Column: "host"}}
	filter := func(name string, comparison tsdbpb.Comparison, v partition.Value) []*tsdbpb.Filter {
		return []*tsdbpb.Filter{{Column: name, Comparison: comparison, Values: []*metasrvpb.Value{v.Proto()}}}
	}
	latest := &tsdbpb.Reduction{GroupBy: byHost, OrderBy: []*tsdbpb.SortKey{{Term: at, Descending: true}}}
	oneHost := filter("host", tsdbpb.Comparison_COMPARISON_EQ, partition.String(fmt.Sprintf("%040d", 1)))
	queries := map[string]*tsdbpb.QueryRequest{
		"latest":        {Reduction: latest},
		"latest before": {Reduction: latest, Filters: filter("t", tsdbpb.Comparison_COMPARISON_LT, partition.Timestamp(5000))},
		"latest since":  {Reduction: latest, Filters: filter("t", tsdbpb.Comparison_COMPARISON_GT, partition.Timestamp(5000))},
		"other hosts":   {Reduction: latest, Filters: filter("host", tsdbpb.Comparison_COMPARISON_NE, partition.String(fmt.Sprintf("%040d", 1)))},
		"one host":      {Order: []*tsdbpb.Order{{Column: "t", Descending: true}}, Limit: 1, Filters: oneHost},
		"all hosts":     {Order: []*tsdbpb.Order{{Column: "t", Descending: true}}, Limit: 1},
		"distinct":      {Reduction: &tsdbpb.Reduction{GroupBy: byHost}},
		"min and max": {Reduction: &tsdbpb.Reduction{GroupBy: byHost, Aggregates: []*tsdbpb.Aggregate{
			{Function: tsdbpb.AggregateFunction_AGGREGATE_FUNCTION_MIN, Term: at}, {Function: tsdbpb.AggregateFunction_AGGREGATE_FUNCTION_MAX, Term: at},
		}}},
	}
	for _, schema := range []*metasrvpb.TableSchema{keyed(), firstVersion(keyed())} {
		r := create(t, open(t, t.TempDir()), definition(schema))
		for from := int64(0); from < 20_000; from += 400 {
			scrape(t, r, 2, from, from+400)
		}
		pagesOf := func(q *tsdbpb.QueryRequest) int {
			q.Columns = names(schema)
			if len(query(t, r, q)) == 0 {
				t.Fatalf("%v has no rows", q)
			}
			pages, err := r.TakePagesRead(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			return pages
		}
		all := pagesOf(&tsdbpb.QueryRequest{})
		for name, q := range queries {
			if pages := pagesOf(q); pages > all/5 {
				t.Errorf("chunked: %t, %s: %d pages are read, and %d by a scan", r.IsChunked(), name, pages, all)
			}
		}
	}
}
