package query_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	"github.com/metasrv/metasrv/internal/devtools/seed"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const keyCount = 24

// randomRoute returns a route with a rule on the column n. The id of a region depends only on its
// keys. A range rule without bounds is left out.
func randomRoute(t *testing.T, r *rand.Rand, hashed bool) *client.TableRoute {
	t.Helper()
	m := &metasrvpb.TableRoute{Table: &metasrvpb.Table{Schema: schema}}
	add := func(a, b int) {
		region := &metasrvpb.Region{Id: uint64(a*100 + b), PartitionNumber: uint32(len(m.RegionRoutes))}
		m.RegionRoutes = append(m.RegionRoutes, &metasrvpb.RegionRoute{Region: region})
	}
	if count := 3 << r.IntN(3); hashed {
		for i := range count {
			add(count, i)
		}
		m.Table.PartitionRule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Hash{Hash: &metasrvpb.HashRule{Columns: []string{"n"}, Partitions: uint32(count)}}}
	} else {
		rule, lower := &metasrvpb.RangeRule{Columns: []string{"n"}}, 0
		for upper := 5; upper < keyCount; upper += 5 {
			if r.IntN(2) == 0 {
				add(lower, upper)
				rule.Bounds, lower = append(rule.Bounds, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{partition.Int64(int64(upper)).Proto()}}), upper
			}
		}
		if add(lower, keyCount); lower > 0 {
			rule.Bounds = append(rule.Bounds, &metasrvpb.RangeBound{Values: []*metasrvpb.Value{{Kind: &metasrvpb.Value_MaxValue{MaxValue: true}}}})
			m.Table.PartitionRule = &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: rule}}
		}
	}
	route, err := client.NewTableRoute(m, []*metasrvpb.Peer{{Id: 1}})
	if err != nil {
		t.Fatal(err)
	}
	return route
}

// rowsOf returns the rows of the task's region from the key least on. Each key has one row, whose
// ts equals n.
func rowsOf(task query.Task, least int64) (rows []query.Row) {
	rule, _ := task.Route.Partitioner()
	for k := least; k < keyCount; k++ {
		if i, _ := rule.Find([]partition.Value{partition.Int64(k)}[:len(rule.Columns())]...); i == task.Region.Partition {
			rows = append(rows, query.Row{Values: []partition.Value{partition.Timestamp(k), partition.Int64(k)}[:len(task.Plan.Columns())]})
		}
	}
	return rows
}

func TestRegionsAreReplacedDuringAQuery(t *testing.T) {
	r, filtered := rand.New(rand.NewPCG(seed.ForSingleRun(t), 0)), 0
	byTime := []query.SortKey{{Term: query.Term{Column: "ts"}, Descending: true}}
	for round := range 600 {
		p := newPlan(t, []query.Query{
			{Columns: columns, OrderBy: byTime, RowsPerGroup: 2 * keyCount},
			{Columns: columns[:1], OrderBy: byTime, RowsPerGroup: 7},
			{Columns: columns[:1], Aggregates: []query.Aggregate{{Func: query.Count}}},
		}[round%3])
		hashed, least, hasRead := round%2 == 0, r.Int64N(8), false
		route := randomRoute(t, r, hashed)
		regions := query.Regions{Route: route, Conditions: []partition.Condition{{Column: "n", Op: partition.OpGreaterOrEqual, Values: []partition.Value{partition.Int64(least)}}}}
		var all []query.Row
		for i := range route.Regions {
			all = append(all, rowsOf(query.Task{ReadTask: client.ReadTask{Region: &route.Regions[i]}, Route: route, Plan: p}, least)...)
		}
		got, err := collect(p.Run(t.Context(), regions, query.Options{Concurrency: 1}, func(_ context.Context, task query.Task, emit func([]query.Row) error) error {
			if r.IntN(3) == 0 {
				route = randomRoute(t, r, hashed)
			}
			if !slices.ContainsFunc(route.Regions, func(region client.Region) bool { return region.ID == task.Region.ID }) {
				return &query.ReplacedError{Route: route}
			}
			if task.Plan != p {
				if filtered++; !hasRead {
					t.Error("the first read has a filter")
				}
			}
			hasRead = true
			return emit(reduce(task.Plan, rowsOf(task, least)))
		}))
		want := reduce(p, all)
		if len(got) == 1 && len(want[0].States) > 0 {
			got[0].Values = want[0].Values // any row stands for the group
		}
		if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("round %d, %s: got %v, %v, want %v", round, p.Query(), got, err, want)
		}
	}
	if filtered == 0 {
		t.Error("no read had a filter")
	}
}
