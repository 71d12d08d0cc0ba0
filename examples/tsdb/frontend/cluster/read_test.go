package cluster_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv/client/query"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// reduceRows counts the rows of a reduction.
func reduceRows(ctx context.Context, c *cluster.Cluster, table *cluster.Table) (int, error) {
	result, err := c.Reduce(ctx, table, nil, query.Query{RowsPerGroup: 100})
	if err != nil {
		return 0, err
	}
	defer result.Close()
	for n := 0; ; n++ {
		if _, err := result.Next(); errors.Is(err, io.EOF) {
			return n, nil
		} else if err != nil {
			return n, err
		}
	}
}

// TestReadFrom checks which replica serves a scan and a reduction. A replica that must not serve
// them fails midway, which fails the read.
func TestReadFrom(t *testing.T) {
	t.Parallel()
	damaged := status.Error(codes.DataLoss, "scripted")
	for name, c := range map[string]struct {
		from   cluster.ReadFrom
		hedged bool
		script func(leader, follower *fakeDatanode)
		want   error
	}{
		"follower first":   {script: func(l, _ *fakeDatanode) { l.midway = unavailable }},
		"follower refuses": {script: func(_, f *fakeDatanode) { f.queries, f.midway = []error{invalidRoute(0)}, unavailable }},
		"follower stalls":  {hedged: true, script: func(_, f *fakeDatanode) { f.stalled = true }},
		"earlier release":  {script: func(l, f *fakeDatanode) { l.released, f.released, f.midway = true, true, unavailable }},
		"earlier release is no fallback": {want: damaged, script: func(l, f *fakeDatanode) {
			l.queries, f.released = []error{damaged, damaged}, true
		}},
		"leader only": {from: cluster.ReadLeader, hedged: true, script: func(l, f *fakeDatanode) {
			l.queries, f.midway = []error{unavailable, invalidRoute(0)}, unavailable
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := begin(t, 2)
			table := create(t, b, 1, 2)
			if c.hedged {
				b.Cluster = b.another(t, cluster.Config{
					Timeout: waitLimit, AnswerTimeout: waitLimit, Hedge: query.HedgeConfig{ResultDelay: time.Nanosecond},
				})
			}
			ctx, cancel := context.WithTimeout(cluster.WithReadFrom(t.Context(), c.from), waitLimit)
			defer cancel()
			route, _, err := b.PlanScan(ctx, table, nil)
			if err != nil {
				t.Fatal(err)
			}
			leader, follower := b.nodes[route.Regions[0].Leader.NodeID-1], b.nodes[route.Regions[0].Followers[0].NodeID-1]
			for kind, read := range map[string]func(context.Context, *cluster.Cluster, *cluster.Table) (int, error){
				"scan": scanRows, "reduction": reduceRows,
			} {
				leader.set(func() { follower.set(func() { c.script(leader, follower) }) })
				if n, err := read(ctx, b.Cluster, table); !errors.Is(err, c.want) || err == nil && n != 4 {
					t.Errorf("%s: %d rows, %v; want 4 or %v", kind, n, err, c.want)
				}
			}
		})
	}
}
