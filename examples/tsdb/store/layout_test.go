package store_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	gocmp "github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	clientquery "github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/internal/reduction"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/store"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// firstVersion returns s with column ids. A new file for such a schema is chunked.
func firstVersion(s *metasrvpb.TableSchema) *metasrvpb.TableSchema {
	s = proto.CloneOf(s)
	s.Version, s.LastColumnId = 1, uint64(len(s.Columns))
	for i, c := range s.Columns {
		c.Id, c.OriginalName = uint64(i+1), c.Name
	}
	return s
}

// layouts has two followers with the same log. Only the second is chunked.
type layouts struct {
	*filling
	random *rand.Rand
	schema *metasrvpb.TableSchema
	now    int64
}

// Both layouts have the same rows after writes, merges, expiry, rollbacks, failed transactions and
// a conversion. In both, a seek gives the result of a scan.
func TestLayoutsAgree(t *testing.T) {
	t.Parallel()
	first, runs := seed.Base(t), uint64(3)
	if n, ok := seed.ToReplay(t); ok {
		first, runs = n, 1
	}
	for n := first; n < first+runs; n++ {
		t.Run(fmt.Sprint("SEED=", n), func(t *testing.T) { runLayouts(t, n) })
	}
}

func runLayouts(t *testing.T, n uint64) {
	schema := everyType()
	schema.Columns = append(schema.Columns, column("host", typeString))
	schema.PrimaryKey = [][]string{{"host", "t"}, {"host", "x", "t"}, {"t", "host"}, {"f", "u", "t"}, {"t"}}[n%5]
	l := &layouts{filling: &filling{t: t, store: open(t, t.TempDir()), sourceCount: 2}, random: rand.New(rand.NewPCG(n, 0)), schema: firstVersion(schema)}
	if l.create(0, schema, followerRole).IsChunked() || !l.create(1, l.schema, followerRole).IsChunked() {
		t.Fatal("the replicas don't have both layouts")
	}
	l.addColumn("late", false)
	for step := range 200 {
		switch event := l.random.IntN(100); {
		case step == 120:
			l.addColumn("tag", true)
		case step == 190:
			l.convert()
			l.rollBack()
		case event < 84:
			l.replay(l.rows(), event < 8)
		case event < 89:
			l.replay(&tsdbpb.RowBatch{ExpireBefore: new(l.now - l.random.Int64N(100))}, false)
		case event < 99:
			l.rollBack()
		default:
			l.restart()
		}
		l.compare()
	}
}

func (l *layouts) addColumn(name string, isKey bool) {
	s := proto.CloneOf(l.schema)
	s.Version, s.LastColumnId = s.Version+1, s.LastColumnId+1<<32 // as after a restore
	s.Columns = append(s.Columns, &metasrvpb.Column{Id: s.LastColumnId, Name: name, Type: typeString, Nullable: !isKey})
	if isKey {
		s.PrimaryKey = append(s.PrimaryKey, name)
	}
	l.schema = s
	for _, r := range l.sources() {
		l.must(r.SetTable(l.t.Context(), &metasrvpb.Table{Schema: s}))
	}
}

func (l *layouts) value(c *metasrvpb.Column) any {
	values := map[metasrvpb.DataType][]any{
		typeBool: {false, true}, typeInt: {int64(-1 << 63), int64(7)}, typeUint: {uint64(0), uint64(1 << 63)}, typeFloat: {-3.0, 0.1, 1e300},
		typeString: {"", "10", "9\x00é"}, typeBytes: {[]byte{}, []byte{0xff}}, typeTimestamp: {l.now, l.now - 1, l.now - l.random.Int64N(150)},
	}[c.Type]
	return values[l.random.IntN(len(values))]
}

func (l *layouts) rows() *tsdbpb.RowBatch {
	l.now++
	rows := make([][]any, 1+l.random.IntN(10))
	for k := range rows {
		rows[k] = make([]any, len(l.schema.Columns))
		for i, c := range l.schema.Columns {
			if batch.IsRequiredColumn(l.schema, c) || l.random.IntN(2) == 0 {
				rows[k][i] = l.value(c)
			}
		}
	}
	b := rowsOf(l.t, l.schema, rows...)
	for i, dense := range b.Columns {
		c := &tsdbpb.ColumnValues{Name: dense.Name, Type: dense.Type}
		for row, v := range batch.Values(dense) {
			batch.AppendSparse(c, row, batch.ToTyped(c.Type, v))
		}
		if n := len(c.SparseRows); n > 0 && n <= len(rows)/2 {
			b.Columns[i] = c
		}
	}
	b.Merge = l.random.IntN(2) == 0
	l.must(l.replica(0).BindColumns(nil, b))
	return b
}

// replay stores rows. With fails, their transaction fails afterwards.
func (l *layouts) replay(rows *tsdbpb.RowBatch, fails bool) {
	for _, r := range l.sources() {
		s := r.State()
		records := []*tsdbpb.LogRecord{{Epoch: s.LeaderEpoch, Seq: s.StoredSeq + 1, WriteId: fmt.Append(nil, s.StoredSeq), Rows: rows}}
		if fails {
			records = append(records, &tsdbpb.LogRecord{Seq: s.StoredSeq + 3})
		}
		_, _, err := r.Replay(l.t.Context(), store.LogBatch{
			Epoch: s.LeaderEpoch, EpochStart: s.StoredSeq, Previous: s.LastPosition(), Records: records, Committed: max(s.StoredSeq, 3) - 3,
		})
		if fails != (err != nil) {
			l.t.Fatalf("got %v, want an error: %t", err, fails)
		}
	}
}

func (l *layouts) rollBack() {
	for _, r := range l.sources() {
		_, _, err := r.Replay(l.t.Context(), store.LogBatch{Epoch: r.State().LeaderEpoch + 1, EpochStart: r.State().Committed})
		l.must(err)
	}
}

// convert replaces the chunked replica by its copy for an earlier release.
func (l *layouts) convert() {
	ctx, r := l.t.Context(), l.replica(1)
	in, err := l.store.ReceiveSnapshot(r)
	l.must(err)
	l.must(r.ReadUnchunkedSnapshot(ctx, func(file io.Reader) error {
		_, err := io.Copy(in, file)
		return errors.Join(err, in.Check(ctx))
	}))
	r, err = in.Install(ctx, r.State().LeaderEpoch)
	if l.must(errors.Join(err, in.Discard())); r.IsChunked() {
		l.t.Fatal("the copy is chunked")
	}
	for _, r := range l.sources() {
		records, _, err := r.ReadLog(ctx, 1, 1<<30)
		if len(records) == 0 || slices.ContainsFunc(records, func(r *tsdbpb.LogRecord) bool { return batch.Dense(r.Rows) != r.Rows }) {
			l.t.Fatalf("a file that is not chunked has no dense log: %v", err)
		}
	}
}

func (l *layouts) filters() (filters []*tsdbpb.Filter) {
	for _, c := range l.schema.Columns {
		for l.random.IntN(20) == 0 || batch.IsRequiredColumn(l.schema, c) && l.random.IntN(4) == 0 {
			f, count := &tsdbpb.Filter{Column: c.Name, Comparison: tsdbpb.Comparison(1 + l.random.IntN(len(tsdbpb.Comparison_name)-1))}, 1
			switch f.Comparison {
			case tsdbpb.Comparison_COMPARISON_IN:
				count = l.random.IntN(4)
			case tsdbpb.Comparison_COMPARISON_IS_NULL, tsdbpb.Comparison_COMPARISON_IS_NOT_NULL:
				count = 0
			}
			for range count {
				f.Values = append(f.Values, batch.ToTyped(c.Type, l.value(c)).Proto())
			}
			filters = append(filters, f)
		}
	}
	return filters
}

func (l *layouts) compare() {
	q := clientquery.Query{Columns: names(l.schema), RowsPerGroup: 1 + l.random.IntN(3), WithTies: l.random.IntN(2) == 0}
	q.OrderBy = []clientquery.SortKey{{Term: clientquery.Term{Column: "t"}, Descending: l.random.IntN(2) == 0}}
	if l.random.IntN(2) == 0 {
		q.OrderBy[0].Bucket = 7
	}
	for _, name := range l.schema.PrimaryKey {
		if name != "t" && l.random.IntN(2) == 0 {
			q.GroupBy = append(q.GroupBy, clientquery.Term{Column: name})
		}
		if !q.WithTies { // only one result is right
			q.OrderBy = append(q.OrderBy, clientquery.SortKey{Term: clientquery.Term{Column: name}})
		}
	}
	plan, err := clientquery.NewPlan(l.schema, q)
	l.must(err)
	scan, seek := &tsdbpb.QueryRequest{Columns: q.Columns, Filters: l.filters()}, reduction.ToRequest(plan)
	seek.Filters = scan.Filters
	all := query(l.t, l.replica(0), scan)
	l.expect(l.replica(1), scan, all)
	for _, r := range l.sources() {
		l.expect(r, seek, reduced(plan, all))
	}
	l.compareExtremes(q.GroupBy, scan.Filters)
	l.compareSorted(scan)
}

// compareExtremes compares MIN and MAX of the time with those of a scan, which a COUNT causes.
func (l *layouts) compareExtremes(groupBy []clientquery.Term, filters []*tsdbpb.Filter) {
	at := clientquery.Term{Column: "t"}
	extremes := []clientquery.Aggregate{{Func: clientquery.Min, Term: at}, {Func: clientquery.Max, Term: at}}[l.random.IntN(2):]
	run := func(r *store.Replica, aggregates ...clientquery.Aggregate) (groups []string) {
		q := clientquery.Query{Columns: []string{"t"}, GroupBy: groupBy, Aggregates: aggregates}
		for _, term := range groupBy {
			q.Columns = append(q.Columns, term.Column)
		}
		plan, err := clientquery.NewPlan(l.schema, q)
		l.must(err)
		request := reduction.ToRequest(plan)
		request.Filters = filters
		l.must(r.Query(l.t.Context(), request, func(b *tsdbpb.RowBatch) error {
			columns := slices.Clone(b.Columns[1:])
			for i := range extremes {
				columns = append(columns, b.Aggregates[i].Values)
			}
			for row := range int(b.RowCount) {
				var group string
				for _, c := range columns {
					group += fmt.Sprintf("%#v,", batch.Value(c, row))
				}
				groups = append(groups, group)
			}
			return nil
		}))
		slices.Sort(groups)
		return groups
	}
	want := run(l.replica(0), append(extremes, clientquery.Aggregate{Func: clientquery.Count})...)
	for _, r := range l.sources() {
		if got := run(r, extremes...); !slices.Equal(got, want) {
			l.t.Fatalf("chunked: %t, %v by %v where %v:\n%s", r.IsChunked(), extremes, groupBy, filters, gocmp.Diff(want, got))
		}
	}
}

// compareSorted sorts the rows of q by the columns of the key, in any order.
func (l *layouts) compareSorted(q *tsdbpb.QueryRequest) {
	for _, i := range l.random.Perm(len(l.schema.PrimaryKey)) {
		q.Order = append(q.Order, &tsdbpb.Order{Column: l.schema.PrimaryKey[i], Descending: l.random.IntN(2) == 0})
	}
	want := query(l.t, l.replica(0), q)
	if q.Limit = l.random.Uint64N(4) * 10; q.Limit > 0 {
		want = want[:min(len(want), int(q.Limit))]
	}
	if got := query(l.t, l.replica(1), q); fmt.Sprint(got) != fmt.Sprint(want) {
		l.t.Fatalf("%v:\n%s", q, gocmp.Diff(want, got))
	}
}

func reduced(plan *clientquery.Plan, rows [][]any) (result [][]any) {
	reducer := plan.NewReducer()
	for _, row := range rows {
		values := make([]partition.Value, len(row))
		for i, c := range plan.Columns() {
			values[i] = batch.ToTyped(c.Type, row[i])
		}
		reducer.Add(clientquery.Row{Values: values})
	}
	for _, row := range reducer.Take() {
		values := make([]any, len(row.Values))
		for i, v := range row.Values {
			values[i] = batch.FromTyped(v)
		}
		result = append(result, values)
	}
	return result
}

func (l *layouts) expect(r *store.Replica, q *tsdbpb.QueryRequest, want [][]any) {
	sorted := func(rows [][]any) (lines []string) {
		for _, row := range rows {
			lines = append(lines, fmt.Sprintf("%#v", row))
		}
		slices.Sort(lines)
		return lines
	}
	if want, got := sorted(want), sorted(query(l.t, r, q)); !slices.Equal(want, got) {
		l.t.Fatalf("chunked: %t, %v:\n%s", r.IsChunked(), q, gocmp.Diff(want, got))
	}
}
