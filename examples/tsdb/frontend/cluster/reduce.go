package cluster

import (
	"context"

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
	if err := c.readGate.check(t.Name); err != nil {
		c.cfg.Limiter.CountRefusedRead(t.ID)
		return nil, err
	}
	regions, err := c.regionsToRead(ctx, t, conditions)
	if err != nil {
		return nil, err
	}
	filters := toFilterProtos(conditions)
	read := func(ctx context.Context, task query.Task, emit func([]query.Row) error) error {
		request := reduction.ToRequest(task.Plan)
		request.Filters = filters
		return c.readRegion(ctx, t, task, request, func(resp *tsdbpb.QueryResponse) error {
			rows, err := reduction.FromBatch(task.Plan, resp.GetRows())
			if err != nil {
				return err
			}
			return emit(rows)
		})
	}
	return plan.Run(ctx, regions, query.Options{Concurrency: c.cfg.ScanConcurrency, FlushBytes: maxMergeBytes}, read), nil
}
