package store_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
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

func filter(name string, comparison tsdbpb.Comparison, v partition.Value) []*tsdbpb.Filter {
	return []*tsdbpb.Filter{{Column: name, Comparison: comparison, Values: []*metasrvpb.Value{v.Proto()}}}
}

// pagesOf returns how many pages the second run of q fetches. q must select a row.
func pagesOf(t *testing.T, r *store.Replica, q *tsdbpb.QueryRequest) (pages int) {
	q.Columns = names(keyed())
	for range 2 {
		if len(query(t, r, q)) == 0 {
			t.Fatalf("%v has no rows", q)
		}
		var err error
		pages, err = r.TakePagesRead(t.Context())
		must(t, err)
	}
	return pages
}

func TestShortSeriesAreScanned(t *testing.T) {
	t.Parallel()
	latest := &tsdbpb.Reduction{GroupBy: []*tsdbpb.Term{{Column: "host"}}, OrderBy: []*tsdbpb.SortKey{{Term: &tsdbpb.Term{Column: "t"}, Descending: true}}}
	for _, schema := range []*metasrvpb.TableSchema{keyed(), firstVersion(keyed())} {
		r := create(t, open(t, t.TempDir()), definition(schema))
		compare := func(from int64) float64 {
			since := filter("t", tsdbpb.Comparison_COMPARISON_GE, partition.Timestamp(from))
			return float64(pagesOf(t, r, &tsdbpb.QueryRequest{Filters: since, Reduction: latest})) / float64(pagesOf(t, r, &tsdbpb.QueryRequest{Filters: since}))
		}
		scrape(t, r, 1100, 0, 1)
		short := compare(0)
		scrape(t, r, 1100, 1, 20)
		scrape(t, r, 1, 20, 21)
		if long, recent := compare(0), compare(20); short > 2 || recent > 2 || long >= 1 {
			t.Errorf("chunked: %t: pages relative to a scan: %.1f for short series, %.1f for long ones, %.1f for one row", r.IsChunked(), short, long, recent)
		}
	}
}

func TestEndsOfSeriesAreFoundByKey(t *testing.T) {
	t.Parallel()
	at, byHost := &tsdbpb.Term{Column: "t", BucketNs: 2}, []*tsdbpb.Term{{Column: "host"}}
	latest := &tsdbpb.Reduction{GroupBy: byHost, OrderBy: []*tsdbpb.SortKey{{Term: at, Descending: true}}}
	oneHost := filter("host", tsdbpb.Comparison_COMPARISON_EQ, partition.String(fmt.Sprintf("%040d", 1)))
	byKey, since := []*tsdbpb.Order{{Column: "host"}, {Column: "t"}}, filter("t", tsdbpb.Comparison_COMPARISON_GT, partition.Timestamp(5000))
	queries := map[string]*tsdbpb.QueryRequest{
		"latest":        {Reduction: latest},
		"latest before": {Reduction: latest, Filters: filter("t", tsdbpb.Comparison_COMPARISON_LT, partition.Timestamp(5000))},
		"latest since":  {Reduction: latest, Filters: since},
		"other hosts":   {Reduction: latest, Filters: filter("host", tsdbpb.Comparison_COMPARISON_NE, partition.String(fmt.Sprintf("%040d", 1)))},
		"one host":      {Order: []*tsdbpb.Order{{Column: "t", Descending: true}}, Limit: 1, Filters: oneHost},
		"all hosts":     {Order: []*tsdbpb.Order{{Column: "t", Descending: true}}, Limit: 1},
		"by key":        {Order: byKey, Limit: 1},
		"by key since":  {Order: byKey, Limit: 1, Filters: since},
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
		all := pagesOf(t, r, &tsdbpb.QueryRequest{})
		for name, q := range queries {
			if pages := pagesOf(t, r, q); pages > all/5 {
				t.Errorf("chunked: %t, %s: %d pages are read, and %d by a scan", r.IsChunked(), name, pages, all)
			}
		}
		appendUnlogged(t, r, rowsOf(t, keyed(), []any{"b", int64(6000), 0.5}))
		from, to := filter("host", tsdbpb.Comparison_COMPARISON_GT, partition.String("a")), filter("host", tsdbpb.Comparison_COMPARISON_LT, partition.String("c"))
		if pages := pagesOf(t, r, &tsdbpb.QueryRequest{Filters: slices.Concat(since, from, to)}); pages > all/5 {
			t.Errorf("chunked: %t: %d pages are read for a range of hosts", r.IsChunked(), pages)
		}
	}
}
