package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/router/partition"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
)

// planRead returns a task for each region that can match conditions. The endpoints of a task are in
// the order in which readRegion asks them.
func (c *Cluster) planRead(
	_ context.Context, route *client.TableRoute, conditions []partition.Condition,
) ([]client.ReadTask, error) {
	return client.PlanSelect(route, conditions, client.LeaderFirst)
}

// deliverFunc consumes one response of a datanode. An error ends the read.
type deliverFunc func(context.Context, *tsdbpb.QueryResponse) error

// readRegion sends request to a replica of the task's region, and calls deliver for each response.
// All responses come from one replica. It sets the route in a copy of request.
func (c *Cluster) readRegion(
	ctx context.Context, t *Table, route *client.TableRoute, task client.ReadTask,
	request *tsdbpb.QueryRequest, deliver deliverFunc,
) error {
	return (&regionRead{c: c, table: t, request: request, deliver: deliver}).run(ctx, route, task)
}

// regionRead is one call of readRegion.
type regionRead struct {
	c       *Cluster
	table   *Table
	request *tsdbpb.QueryRequest
	deliver deliverFunc
}

// run reads one region, trying its leader first.
//
// Before falling back to followers it refreshes the route, because a follower in the cached route
// may have left the in-sync set. If metasrv doesn't respond, it uses the cached route anyway.
func (s *regionRead) run(ctx context.Context, route *client.TableRoute, task client.ReadTask) error {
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
func (s *regionRead) freshRoute(ctx context.Context) (*client.TableRoute, error) {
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
func (s *regionRead) readAnyReplica(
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

// readReplica streams the responses of replica e to s.deliver. received reports whether any was
// delivered.
func (s *regionRead) readReplica(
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
	request := proto.CloneOf(s.request)
	request.Route = routeProto(route, r, e)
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
			err = s.deliver(ctx, resp)
		}
		if err != nil {
			return received, err
		}
		received = true
	}
}
