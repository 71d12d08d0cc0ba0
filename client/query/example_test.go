package query_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// The hourly average over two regions.
func Example() {
	route := &client.TableRoute{ // usually from a client.RouteCache
		Schema: &metasrvpb.TableSchema{Columns: []*metasrvpb.Column{
			{Name: "ts", Type: metasrvpb.DataType_DATA_TYPE_TIMESTAMP},
			{Name: "load", Type: metasrvpb.DataType_DATA_TYPE_FLOAT64},
		}},
		Regions: []client.Region{{Leader: client.Endpoint{Addr: "a:4100"}}, {Leader: client.Endpoint{Addr: "b:4100"}}},
	}
	row := func(at time.Duration, load float64) query.Row {
		return query.Row{Values: []partition.Value{partition.Timestamp(int64(at)), partition.Float64(load)}}
	}
	stored := map[string][]query.Row{
		"a:4100": {row(5*time.Minute, 1), row(10*time.Minute, 2), row(70*time.Minute, 8)},
		"b:4100": {row(20*time.Minute, 6)},
	}

	plan, err := query.NewPlan(route.Schema, query.Query{
		Columns:    []string{"ts", "load"},
		GroupBy:    []query.Term{{Column: "ts", Bucket: time.Hour}},
		Aggregates: []query.Aggregate{{Func: query.Sum, Term: query.Term{Column: "load"}}},
	})
	if err != nil {
		panic(err)
	}
	// A database sends task.Plan.Query() to the endpoint, and runs this code there.
	read := func(_ context.Context, task query.Task, emit func([]query.Row) error) error {
		reducer := task.Plan.NewReducer()
		for _, r := range stored[task.Endpoints[0].Addr] {
			reducer.Add(r)
		}
		return emit(reducer.Take())
	}
	result := plan.Run(context.Background(), query.Regions{Route: route}, query.Options{}, read)
	defer result.Close()
	for {
		group, err := result.Next()
		if errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			panic(err)
		}
		fmt.Println("hour", group.Values[0].Int64()/int64(time.Hour), "average", group.States[0].Average())
	}
	// Unordered output:
	// hour 0 average 3
	// hour 1 average 8
}
