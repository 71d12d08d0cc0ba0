package query_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	schema = &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{
		{Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP},
		{Name: "n", Type: metasrvpb.DataType_DATA_TYPE_INT64},
		{Name: "f", Type: metasrvpb.DataType_DATA_TYPE_FLOAT64},
		{Name: "s", Type: metasrvpb.DataType_DATA_TYPE_STRING},
	}}
	columns  = []string{"ts", "n"}
	byBucket = []query.Term{{Column: "ts", Bucket: 1 << bucketBits}}
	n        = query.Term{Column: "n"}
)

const bucketBits = 3

func bucketOf(row query.Row) int64 { return row.Values[0].Int64() >> bucketBits }

func newPlan(t *testing.T, q query.Query) *query.Plan {
	t.Helper()
	p, err := query.NewPlan(schema, q)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func regionsOf(count int) query.Regions {
	route := &client.TableRoute{}
	for i := range count {
		route.Regions = append(route.Regions, client.Region{Partition: i})
	}
	return query.Regions{Route: route}
}

func reduce(p *query.Plan, rows []query.Row) []query.Row {
	r := p.NewReducer()
	for _, row := range rows {
		r.Add(row)
	}
	return r.Take()
}

func collect(r *query.Result) (rows []query.Row, err error) {
	defer r.Close()
	for {
		row, err := r.Next()
		if errors.Is(err, io.EOF) {
			return rows, nil
		} else if err != nil {
			return rows, err
		}
		rows = append(rows, row)
	}
}

// runOnRandomRows runs q on regions that send reduced or unreduced rows. It also returns the
// numbers of each bucket in descending order.
func runOnRandomRows(t *testing.T, r *rand.Rand, q query.Query) ([]query.Row, map[int64][]int64) {
	t.Helper()
	p, buckets := newPlan(t, q), map[int64][]int64{}
	regions := make([][]query.Row, r.IntN(6))
	for i := range regions {
		for range r.IntN(60) {
			v := []int64{math.MinInt64, math.MaxInt64 - 5, -2}[r.IntN(3)] + r.Int64N(6)
			row := query.Row{Values: []partition.Value{partition.Timestamp(r.Int64N(40) - 20), partition.Int64(v)}}
			regions[i], buckets[bucketOf(row)] = append(regions[i], row), append(buckets[bucketOf(row)], v)
		}
		if r.IntN(2) == 0 {
			regions[i] = reduce(p, regions[i])
		}
	}
	o := query.Options{FlushBytes: r.IntN(2) * 500}
	rows, err := collect(p.Run(t.Context(), regionsOf(len(regions)), o, func(_ context.Context, task query.Task, emit func([]query.Row) error) error {
		return emit(regions[task.Region.Partition])
	}))
	if err != nil {
		t.Fatal(err)
	}
	if o.FlushBytes > 0 {
		rows = reduce(p, rows)
	}
	for _, numbers := range buckets {
		slices.SortFunc(numbers, func(a, b int64) int { return cmp.Compare(b, a) })
	}
	return rows, buckets
}

func TestAggregates(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
	for range 300 {
		rows, buckets := runOnRandomRows(t, r, query.Query{Columns: columns, GroupBy: byBucket, Aggregates: []query.Aggregate{
			{Func: query.Count}, {Func: query.Sum, Term: n}, {Func: query.Min, Term: n}, {Func: query.Max, Term: n},
		}})
		if len(rows) != len(buckets) {
			t.Fatalf("got %d groups, want %d", len(rows), len(buckets))
		}
		for _, row := range rows {
			numbers, sum := buckets[bucketOf(row)], new(big.Int)
			for _, v := range numbers {
				sum.Add(sum, big.NewInt(v))
			}
			got := fmt.Sprint(row.States[0].Count, row.States[1].IntegerSum(), row.States[2].Value, row.States[3].Value)
			if want := fmt.Sprint(len(numbers), sum, slices.Min(numbers), slices.Max(numbers)); got != want {
				t.Fatalf("got %s, want %s", got, want)
			}
		}
	}
}

func TestFirstRows(t *testing.T) {
	r := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0))
	for range 300 {
		q := query.Query{
			Columns: columns, GroupBy: byBucket, OrderBy: []query.SortKey{{Term: n, Descending: true}},
			RowsPerGroup: 1 + r.IntN(6), WithTies: r.IntN(2) == 0,
		}
		rows, want := runOnRandomRows(t, r, q)
		for bucket, numbers := range want {
			first := numbers[:min(len(numbers), q.RowsPerGroup)]
			if least := slices.Min(first); q.WithTies {
				first = slices.DeleteFunc(numbers, func(v int64) bool { return v < least })
			}
			want[bucket] = first
		}
		got := map[int64][]int64{}
		for _, row := range rows {
			got[bucketOf(row)] = append(got[bucketOf(row)], row.Values[1].Int64())
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got %v, want %v", q, got, want)
		}
	}
}

func TestGroupKeys(t *testing.T) {
	for _, c := range []struct {
		term   query.Term
		a, b   partition.Value
		groups int
	}{
		{n, partition.Null(), partition.Null(), 1},
		{n, partition.Null(), partition.Int64(0), 2},
		{query.Term{Column: "s"}, partition.Null(), partition.String(""), 2},
		{query.Term{Column: "f"}, partition.Float64(0), partition.Float64(math.Copysign(0, -1)), 1},
		{query.Term{Column: "f", Float32: true}, partition.Float64(1), partition.Float64(1 + 1e-12), 1},
		{query.Term{Column: "ts", Bucket: 10}, partition.Timestamp(math.MinInt64), partition.Timestamp(math.MinInt64 + 7), 1},
		{query.Term{Column: "ts", Bucket: 10}, partition.Timestamp(math.MinInt64), partition.Timestamp(math.MinInt64 + 8), 2},
	} {
		p := newPlan(t, query.Query{Columns: []string{c.term.Column}, GroupBy: []query.Term{c.term}})
		if got := reduce(p, []query.Row{{Values: []partition.Value{c.a}}, {Values: []partition.Value{c.b}}}); len(got) != c.groups {
			t.Errorf("%s of %s and %s: got %d groups, want %d", c.term, c.a, c.b, len(got), c.groups)
		}
	}
}

func TestInvalidQueries(t *testing.T) {
	for name, q := range map[string]query.Query{
		"unknown column":     {Columns: []string{"x"}},
		"column not read":    {GroupBy: byBucket},
		"bucket of a number": {Columns: columns, GroupBy: []query.Term{{Column: "n", Bucket: 1}}},
		"negative bucket":    {Columns: columns, GroupBy: []query.Term{{Column: "ts", Bucket: -1}}},
		"float32 of a time":  {Columns: columns, OrderBy: []query.SortKey{{Term: query.Term{Column: "ts", Float32: true}}}},
		"unknown function":   {Columns: columns, Aggregates: []query.Aggregate{{Term: n}}},
		"sum of times":       {Columns: columns, Aggregates: []query.Aggregate{{Func: query.Sum, Term: byBucket[0]}}},
		"aggregate and ties": {Aggregates: []query.Aggregate{{Func: query.Count}}, WithTies: true},
		"negative limit":     {RowsPerGroup: -1},
	} {
		if _, err := query.NewPlan(schema, q); !errors.Is(err, metasrv.ErrInvalidArgument) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestFailedRegionYieldsNoRows(t *testing.T) {
	p := newPlan(t, query.Query{Aggregates: []query.Aggregate{{Func: query.Count}}})
	for failure, want := range map[error]error{io.ErrClosedPipe: io.ErrClosedPipe, io.EOF: io.ErrUnexpectedEOF} {
		read := func(_ context.Context, _ query.Task, emit func([]query.Row) error) error {
			return cmp.Or(emit(make([]query.Row, 2)), failure)
		}
		if rows, err := collect(p.Run(t.Context(), regionsOf(3), query.Options{}, read)); len(rows) > 0 || !errors.Is(err, want) {
			t.Errorf("got %v, %v, want %v", rows, err, want)
		}
	}
}

func TestLimitWithoutOrderEndsEarly(t *testing.T) {
	endless := func(_ context.Context, _ query.Task, emit func([]query.Row) error) (err error) {
		for err == nil {
			err = emit(make([]query.Row, 2))
		}
		return err
	}
	p := newPlan(t, query.Query{RowsPerGroup: 5})
	if rows, err := collect(p.Run(t.Context(), regionsOf(20), query.Options{}, endless)); len(rows) != 5 || err != nil {
		t.Errorf("got %d rows, %v", len(rows), err)
	}
}
