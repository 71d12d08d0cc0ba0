package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"

	"github.com/metasrv/metasrv/examples/tsdb/batch"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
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
	tasks, err := client.PlanSelect(route, partitionConditions(q.Conditions), client.LeaderFirst)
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
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(s.c.cfg.ScanConcurrency)
	for _, task := range tasks {
		if reading.Err() != nil {
			break
		}
		g.Go(func() error { return s.readRegion(reading, route, task) })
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

// readRegion reads one region, trying its leader first.
//
// Before falling back to followers it refreshes the route, because a follower in the cached route
// may have left the in-sync set. If metasrv doesn't respond, it uses the cached route anyway.
func (s *scanIter) readRegion(ctx context.Context, route *client.TableRoute, task client.ReadTask) error {
	begin, cancel := context.WithTimeout(ctx, s.c.cfg.Timeout)
	defer cancel()
	again, failed := true, error(client.ErrRegionUnavailable.With("region %s has no leader", task.Region.ID))
	if task.Region.HasLeader() {
		received, err := s.readReplica(ctx, route, task.Region, task.Region.Leader)
		if again, failed = !received, err; failed == nil {
			return nil
		}
	}
	for attempt := 1; ; attempt++ {
		if failed == nil || !again || ctx.Err() != nil {
			return failed
		}
		if attempt > 1 && s.c.sleepUnlessRouteChanges(begin, retryBackoff(attempt-1), route) != nil {
			return failed
		}
		newRoute, routeErr := s.freshRoute(begin)
		switch {
		case routeErr == nil:
			route = newRoute
		case !isTransient(routeErr):
			return errors.Join(routeErr, failed)
		}
		r := regionOf(route, task.Region.ID)
		if r == nil {
			return failed
		}
		task = client.ReadTask{Region: r}
		if r.HasLeader() {
			task.Endpoints = append(task.Endpoints, r.Leader)
		}
		task.Endpoints = append(task.Endpoints, r.Followers...)
		again, failed = s.readAnyReplica(ctx, route, task)
	}
}

// freshRoute reads the current route from metasrv.
func (s *scanIter) freshRoute(ctx context.Context) (*client.TableRoute, error) {
	timeout := s.c.cfg.RoutePatience
	if time.Now().UnixNano() < s.c.metasrvSuspectUntil.Load() {
		timeout = shortRouteTimeout
	}
	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	route, err := s.c.routes.Fresh(asking, s.table.Name)
	if err == nil {
		err = checkTableUnchanged(s.table, route)
	}
	switch {
	case err == nil:
		s.c.metasrvSuspectUntil.Store(0)
	case asking.Err() != nil && ctx.Err() == nil && timeout > shortRouteTimeout:
		s.c.metasrvSuspectUntil.Store(time.Now().Add(metasrvSuspectPeriod).UnixNano())
	}
	return route, err
}

const (
	// After a route request to metasrv times out, scans use shortRouteTimeout for the next
	// metasrvSuspectPeriod, so that they don't all stall.
	metasrvSuspectPeriod = 5 * time.Second
	shortRouteTimeout    = 100 * time.Millisecond
)

func regionOf(r *client.TableRoute, id metasrv.RegionID) *client.Region {
	for i := range r.Regions {
		if r.Regions[i].ID == id {
			return &r.Regions[i]
		}
	}
	return nil
}

// readAnyReplica tries the task's replicas in order until one serves the query. The error is
// retryable if no rows were delivered, and some replica rejected the route or failed transiently.
func (s *scanIter) readAnyReplica(
	ctx context.Context, route *client.TableRoute, task client.ReadTask,
) (again bool, err error) {
	var errs []error
	for _, e := range task.Endpoints {
		received, err := s.readReplica(ctx, route, task.Region, e)
		if err == nil || received || ctx.Err() != nil {
			return false, err
		}
		_, refused := routing.FromError(err)
		again = again || refused || isTransient(err)
		errs = append(errs, err)
	}
	if len(errs) == 0 {
		return true, client.ErrRegionUnavailable.With("region %s has no replica", task.Region.ID)
	}
	return again, errors.Join(errs...)
}

// errNoResponse means that a datanode has not accepted a query in time.
var errNoResponse = status.Error(codes.Unavailable, "no response in time")

// readReplica streams the rows of replica e into s.batches. received reports whether any rows were
// delivered.
func (s *scanIter) readReplica(
	ctx context.Context, route *client.TableRoute, r *client.Region, e client.Endpoint,
) (received bool, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("read of region %s on node %s at %s: %w", r.ID, e.NodeID, e.Addr, err)
		}
	}()
	node, err := s.c.nodes.datanode(e)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	request := &tsdbpb.QueryRequest{Route: routeProto(route, r, e), Filters: s.filters}
	for _, c := range s.query.Columns {
		request.Columns = append(request.Columns, c.GetName())
	}
	limit := time.AfterFunc(s.c.cfg.AnswerTimeout, func() { cancel(errNoResponse) })
	stream, err := node.Query(ctx, request)
	if err == nil {
		_, err = stream.Header()
	}
	if !limit.Stop() {
		return false, errNoResponse
	}
	if err != nil {
		return false, err
	}
	for {
		resp, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return received, nil
		}
		if err == nil {
			err = s.checkBatch(resp.GetRows())
		}
		if err != nil {
			return received, err
		}
		select {
		case s.batches <- resp.GetRows():
			received = received || resp.GetRows().GetRowCount() > 0
		case <-ctx.Done():
			return received, context.Cause(ctx)
		}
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
