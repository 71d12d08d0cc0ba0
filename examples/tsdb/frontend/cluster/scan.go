package cluster

import (
	"context"
	"fmt"
	"io"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

// Scan concurrently reads the regions of t that can match q. It reads from each region's leader, or
// else from a follower that is still in sync. The result includes every row acknowledged before the
// scan; see Config.RoutePatience for an exception.
//
// Rows are unordered. If a region fails mid-stream, the whole scan fails, so a result is never
// silently partial.
func (c *Cluster) Scan(ctx context.Context, t *Table, q Query) (RowIter, error) {
	route, err := c.route(ctx, t)
	if err != nil {
		return nil, err
	}
	tasks, err := c.planRead(ctx, route, partitionConditions(q.Conditions))
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &scanIter{
		c: c, table: t, query: q, filters: toFilterProtos(q.Conditions),
		batches: make(chan *tsdbpb.RowBatch, 1), cancel: cancel, done: make(chan struct{}),
	}
	go s.run(ctx, route, tasks)
	return s, nil
}

// scanIter is the RowIter returned by Scan. Close stops its goroutines.
type scanIter struct {
	c       *Cluster
	table   *Table
	query   Query
	filters []*tsdbpb.Filter

	batches chan *tsdbpb.RowBatch
	cancel  context.CancelFunc
	done    chan struct{}
	err     error // the error of run; valid after batches is closed

	current *tsdbpb.RowBatch
	next    int
}

func (s *scanIter) run(ctx context.Context, route *client.TableRoute, tasks []client.ReadTask) {
	defer close(s.done)
	defer close(s.batches)
	request := &tsdbpb.QueryRequest{Filters: s.filters}
	for _, c := range s.query.Columns {
		request.Columns = append(request.Columns, c.GetName())
	}
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(s.c.cfg.ScanConcurrency)
	for _, task := range tasks {
		if reading.Err() != nil {
			break
		}
		g.Go(func() error { return s.c.readRegion(reading, s.table, route, task, request, s.deliver) })
	}
	s.err = g.Wait()
	if s.err == nil {
		s.err = context.Cause(ctx) // if ctx has ended, some regions were not read
	}
}

// Next implements RowIter.
func (s *scanIter) Next() ([]any, error) {
	for s.current == nil || s.next >= int(s.current.GetRowCount()) {
		b, ok := <-s.batches
		if !ok {
			if s.err != nil {
				return nil, s.err
			}
			return nil, io.EOF
		}
		s.current, s.next = b, 0
	}
	row := make([]any, len(s.query.Columns))
	for j, c := range s.current.GetColumns() {
		row[j] = fromBatchValue(c.GetType(), batch.Value(c, s.next))
	}
	s.next++
	return row, nil
}

// Close implements RowIter.
func (s *scanIter) Close() {
	s.cancel()
	<-s.done
}

// deliver hands the rows of resp to Next.
func (s *scanIter) deliver(ctx context.Context, resp *tsdbpb.QueryResponse) error {
	if err := s.checkBatch(resp.GetRows()); err != nil {
		return err
	}
	select {
	case s.batches <- resp.GetRows():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// checkBatch verifies that b is well-formed and has exactly the requested columns.
func (s *scanIter) checkBatch(b *tsdbpb.RowBatch) error {
	if b.GetRowCount() == 0 {
		return nil
	}
	if err := batch.CheckShape(b); err != nil {
		return err
	}
	if got, want := len(b.GetColumns()), len(s.query.Columns); got != want {
		return fmt.Errorf("the response has %d columns, %d were asked for", got, want)
	}
	for i, c := range s.query.Columns {
		if got := b.GetColumns()[i]; got.GetName() != c.GetName() || got.GetType() != c.GetType() {
			return fmt.Errorf("the response has column %s %s in place of %s %s",
				got.GetName(), got.GetType(), c.GetName(), c.GetType())
		}
	}
	return nil
}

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
