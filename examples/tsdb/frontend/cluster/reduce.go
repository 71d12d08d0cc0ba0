package cluster

import (
	"context"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"

	"github.com/metasrv/metasrv/examples/tsdb/internal/reduction"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// maxMergeBytes bounds the memory in which Reduce merges groups.
const maxMergeBytes = 16 << 20

// Reduce runs q on the datanodes, over the rows of t that match all conditions, and merges the
// results. A large result comes in parts, so the caller must group or sort the rows again. Reduce
// sees the same rows as Scan.
func (c *Cluster) Reduce(ctx context.Context, t *Table, conditions []Condition, q query.Query) (*query.Result, error) {
	plan, err := query.NewPlan(t.Schema, q)
	if err != nil {
		return nil, err
	}
	route, tasks, err := c.PlanScan(ctx, t, conditions)
	if err != nil {
		return nil, err
	}
	request := reduction.ToRequest(plan)
	request.Filters = toFilterProtos(conditions)
	read := func(ctx context.Context, task client.ReadTask, emit func([]query.Row) error) error {
		return c.readRegion(ctx, t, route, task, request, func(resp *tsdbpb.QueryResponse) error {
			rows, err := reduction.FromBatch(plan, resp.GetRows())
			if err != nil {
				return err
			}
			return emit(rows)
		})
	}
	return plan.Run(ctx, tasks, query.Options{Concurrency: c.cfg.ScanConcurrency, FlushBytes: maxMergeBytes}, read), nil
}
