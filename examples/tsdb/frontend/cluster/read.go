package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/query"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
)

// deliverFunc consumes one response of a datanode. An error ends the read.
type deliverFunc func(*tsdbpb.QueryResponse) error

// readRegion sends request to a replica of the task's region, and calls deliver for each response.
// All responses come from one replica. It sets the route in a copy of request.
func (c *Cluster) readRegion(ctx context.Context, t *Table, task query.Task, request *tsdbpb.QueryRequest, deliver deliverFunc) error {
	return (&regionRead{c: c, table: t, request: request, deliver: deliver}).run(ctx, task.Route, task.ReadTask)
}

// regionRead is one call of readRegion.
type regionRead struct {
	c       *Cluster
	table   *Table
	request *tsdbpb.QueryRequest
	deliver deliverFunc
}

// run reads one region. If no replica serves the query, it retries with a fresh route. If metasrv
// doesn't respond, it keeps the old route. That is safe, because outdated replicas refuse queries.
func (s *regionRead) run(ctx context.Context, route *client.TableRoute, task client.ReadTask) error {
	policy, err := s.c.readPolicy(ctx)
	if err != nil {
		return err
	}
	begin, cancel := context.WithTimeout(ctx, s.c.cfg.Timeout)
	defer cancel()
	for attempt := 1; ; attempt++ {
		failed := s.readAnyReplica(ctx, route, task)
		unserved, ok := errors.AsType[*query.UnservedError](failed)
		if throttled, is := errors.AsType[*client.ThrottledError](failed); ok && is {
			if !s.c.readGate.wait(begin, s.table.Name, throttled) {
				return cmp.Or(ctx.Err(), fmt.Errorf("%s: %w", s.table.Name, throttled))
			}
			attempt--
			continue
		}
		if !ok || ctx.Err() != nil || attempt > 1 && !slices.ContainsFunc(unserved.Errors, isRetryableRead) {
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
			return &query.ReplacedError{Route: route}
		}
		task = policy.Task(r, uint64(attempt))
	}
}

func isRetryableRead(err error) bool {
	_, refused := routing.FromError(err)
	return refused || isTransient(err)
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

// readAnyReplica delivers the responses of the first replica that serves the query.
func (s *regionRead) readAnyReplica(ctx context.Context, route *client.TableRoute, task client.ReadTask) error {
	if err := checkQueryFits(s.table, route, s.request); err != nil {
		return err
	}
	open := func(ctx context.Context, e client.Endpoint) (responses, error) {
		request := proto.CloneOf(s.request)
		request.Route = routeProto(route, task.Region, e, s.c.kit.IncarnationStamp())
		r := &replicaRead{region: task.Region, replica: e, kit: s.c.kit}
		return r, r.annotate(r.open(ctx, s.c, request))
	}
	return query.ReadAny(ctx, s.c.hedger, task, open, s.deliver)
}
