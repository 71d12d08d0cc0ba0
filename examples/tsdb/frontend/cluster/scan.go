package cluster

import (
	"context"

	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// Scan concurrently reads the regions of t that can match q. WithReadFrom selects the replicas. The
// result includes every row acknowledged before the scan.
//
// Rows are unordered. If a region fails mid-stream, the whole scan fails, so a result is never
// silently partial.
func (c *Cluster) Scan(ctx context.Context, t *Table, q Query) (RowIter, error) {
	if err := c.readGate.check(t.Name); err != nil {
		c.cfg.Limiter.CountRefusedRead(t.ID)
		return nil, err
	}
	regions, err := c.regionsToRead(ctx, t, q.Conditions)
	if err != nil {
		return nil, err
	}
	filters := toFilterProtos(q.Conditions)
	read := func(ctx context.Context, task query.Task, emit func(*tsdbpb.RowBatch) error) error {
		columns := q.Columns
		if task.Filter != nil {
			columns, emit = withFilter(task, columns, emit)
		}
		request := &tsdbpb.QueryRequest{Columns: columnNames(columns), Filters: filters}
		return c.readRegion(ctx, t, task, request, func(resp *tsdbpb.QueryResponse) error {
			if err := batch.CheckColumns(resp.GetRows(), columns); err != nil {
				return err
			}
			return emit(resp.GetRows())
		})
	}
	return &scanIter{batches: query.Gather(ctx, regions, c.cfg.ScanConcurrency, read)}, nil
}

// PlanScan returns the route of t, and a task for each region that can match conditions. The
// endpoints of a task are in the order in which a scan would ask them.
func (c *Cluster) PlanScan(ctx context.Context, t *Table, conditions []Condition) (*client.TableRoute, []client.ReadTask, error) {
	r, err := c.regionsToRead(ctx, t, conditions)
	if err != nil {
		return nil, nil, err
	}
	return r.Route, r.Policy.Plan(r.Route, r.Conditions), nil
}

func (c *Cluster) regionsToRead(ctx context.Context, t *Table, conditions []Condition) (query.Regions, error) {
	route, err := c.route(ctx, t)
	if err != nil {
		return query.Regions{}, err
	}
	policy, err := c.readPolicy(ctx)
	return query.Regions{Route: route, Conditions: partitionConditions(conditions), Policy: policy}, err
}

// scanIter is the RowIter returned by Scan.
type scanIter struct {
	batches *query.Stream[*tsdbpb.RowBatch]
	current *tsdbpb.RowBatch
	next    int
}

// Next implements RowIter.
func (s *scanIter) Next() ([]any, error) {
	for s.next >= int(s.current.GetRowCount()) {
		b, err := s.batches.Next()
		if err != nil {
			return nil, err
		}
		s.current, s.next = b, 0
	}
	row := make([]any, len(s.current.GetColumns()))
	for j, c := range s.current.GetColumns() {
		row[j] = fromBatchValue(c.GetType(), batch.Value(c, s.next))
	}
	s.next++
	return row, nil
}

// Close implements RowIter.
func (s *scanIter) Close() { s.batches.Close() }

var partitionOps = map[tsdbpb.Comparison]partition.Op{
	tsdbpb.Comparison_COMPARISON_EQ:          partition.OpEqual,
	tsdbpb.Comparison_COMPARISON_LT:          partition.OpLess,
	tsdbpb.Comparison_COMPARISON_LE:          partition.OpLessOrEqual,
	tsdbpb.Comparison_COMPARISON_GT:          partition.OpGreater,
	tsdbpb.Comparison_COMPARISON_GE:          partition.OpGreaterOrEqual,
	tsdbpb.Comparison_COMPARISON_IN:          partition.OpIn,
	tsdbpb.Comparison_COMPARISON_IS_NULL:     partition.OpIsNull,
	tsdbpb.Comparison_COMPARISON_IS_NOT_NULL: partition.OpIsNotNull,
}

func partitionConditions(conditions []Condition) []partition.Condition {
	out := make([]partition.Condition, len(conditions))
	for i, c := range conditions {
		out[i] = partition.Condition{Column: c.Column, Op: partitionOps[c.Comparison]}
		for _, v := range c.Values {
			out[i].Values = append(out[i].Values, column.ToPartitionValue(v))
		}
	}
	return out
}

func toFilterProtos(conditions []Condition) []*tsdbpb.Filter {
	out := make([]*tsdbpb.Filter, len(conditions))
	for i, c := range conditions {
		values := make([]*metasrvpb.Value, len(c.Values))
		for k, v := range c.Values {
			values[k] = column.ToPartitionValue(v).Proto()
		}
		out[i] = &tsdbpb.Filter{Column: c.Column, Comparison: c.Comparison, Values: values}
	}
	return out
}

// fromBatchValue converts v from the value types of package batch to those of package column.
func fromBatchValue(t metasrvpb.DataType, v any) any {
	if ns, ok := v.(int64); ok && t == metasrvpb.DataType_DATA_TYPE_TIMESTAMP {
		return column.Timestamp(ns)
	}
	return v
}
