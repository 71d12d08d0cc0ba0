package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// flight is one fetch of one route. All fields except done are set before done is closed.
type flight struct {
	done  chan struct{}
	route *TableRoute
	err   error
	// old is the cached route at the start of the fetch, nil if there was none.
	old *TableRoute
	// abandoned is true if the fetch failed because the context of its caller ended. Other callers
	// that wait for it must fetch again.
	abandoned bool
	// shortTimeout is true if the fetch had a short timeout, because an old route can be used.
	shortTimeout bool
}

// useOldRoute reports whether to use the old route, because metasrv could not be reached.
func (f *flight) useOldRoute() bool { return f.old != nil && !f.abandoned && !isNotFound(f.err) }

// join waits for the fetch of another caller. If an old route can be used and fresh is not set,
// join waits only for fetchTimeout. Then it returns false without an error.
func (c *RouteCache) join(ctx context.Context, f *flight, fresh bool) (landed bool, err error) {
	waiting := ctx
	if !fresh && f.old != nil {
		var cancel context.CancelFunc
		waiting, cancel = context.WithTimeout(ctx, c.fetchTimeout(ctx))
		defer cancel()
	}
	select {
	case <-f.done:
		return true, nil
	case <-waiting.Done():
		return false, context.Cause(ctx)
	}
}

const (
	// staleFetchTimeout is how long to wait for a response of metasrv if an old route can be used.
	staleFetchTimeout = time.Second
	// routeRetry is how long to use the old route before asking metasrv again.
	routeRetry = time.Second
)

// fetchTimeout returns how long to wait for metasrv if an old route can be used. It leaves half of
// the time of ctx for using the route.
func (c *RouteCache) fetchTimeout(ctx context.Context) time.Duration {
	timeout := c.catchUp + staleFetchTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return timeout
}

const (
	firstCatchUpPause = 20 * time.Millisecond
	maxCatchUpPause   = 200 * time.Millisecond
)

// errNotFetched is the error of flights whose fetch panicked.
var errNotFetched = errors.New("the fetch was given up")

// fetch completes each flight with a route or an error. If every flight has an old route and fresh
// is not set, the fetch has a short timeout.
func (c *RouteCache) fetch(caller context.Context, led map[metasrv.TableName]*flight, fresh bool) {
	ctx, brief := caller, !fresh
	for _, f := range led {
		brief = brief && f.old != nil
	}
	abandoned := func(err error) bool { return endedBy(caller, err) }
	if brief {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(caller, c.fetchTimeout(caller))
		defer cancel()
		abandoned = func(error) bool { return caller.Err() != nil }
	}
	for _, f := range led {
		f.shortTimeout = brief
	}
	left := make(map[metasrv.TableName]struct{}, len(led))
	for name := range led {
		left[name] = struct{}{}
	}
	err := errNotFetched
	defer func() {
		for name := range left {
			c.completeFlight(name, led[name], fetchResult{err: err}, errors.Is(err, errNotFetched) || abandoned(err))
		}
	}()
	deadline := time.Now().Add(c.catchUp)
	for wait := firstCatchUpPause; ; wait = min(2*wait, maxCatchUpPause) {
		late := time.Until(deadline) < wait
		for name, got := range c.routes(ctx, left) {
			if got.err == nil && !late && c.isBehind(name, led[name], got.route) {
				continue
			}
			c.completeFlight(name, led[name], got, abandoned(got.err))
			delete(left, name)
		}
		if len(left) == 0 {
			return
		}
		if !pause(ctx, wait) {
			if err = context.Cause(ctx); err == nil {
				err = context.DeadlineExceeded // the deadline would have passed during the pause
			}
			return
		}
	}
}

// endedBy reports whether ctx may be the reason for err. An error may be due to the deadline
// shortly before the deadline passes, because a Client gives up when there is no time for another
// attempt.
func endedBy(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return true
	}
	_, bounded := ctx.Deadline()
	return bounded && (errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded)
}

// isBehind reports whether a fetch must go on, because a datanode knows a newer version than r.
func (c *RouteCache) isBehind(name metasrv.TableName, f *flight, r *TableRoute) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[name]
	return e != nil && e.flight == f && e.isBehind(r)
}

// completeFlight completes a flight. It also stores the result in the cache, unless the flight was
// detached.
func (c *RouteCache) completeFlight(name metasrv.TableName, f *flight, got fetchResult, abandoned bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if got.err == nil {
		got.route = c.relocate(got.route)
	}
	f.route, f.err, f.abandoned = got.route, got.err, abandoned && got.err != nil
	close(f.done)
	e := c.entries[name]
	if e == nil || e.flight != f {
		return
	}
	e.flight = nil
	switch {
	case got.err == nil:
		r := got.route
		if e.route != nil && e.route.Revision > r.Revision {
			r = e.route // Run has stored a newer route
		}
		c.store(name, e, r)
		e.stale = r.Revision < c.floor
	case isNotFound(got.err) || e.route == nil:
		c.drop(name)
	case !f.abandoned:
		e.retryAt = time.Now().Add(routeRetry)
	}
}

// fetchResult is the result for one table.
type fetchResult struct {
	route *TableRoute
	err   error
}

// maxSingleFetches limits the concurrent calls after a call for several tables was refused.
const maxSingleFetches = 8

// routes asks metasrv for routes. A call for several tables fails if one of them does not exist.
// Then routes asks for each table separately, so that the other tables succeed. If the response
// would be too large, it asks for each half separately.
func (c *RouteCache) routes(ctx context.Context, names map[metasrv.TableName]struct{}) map[metasrv.TableName]fetchResult {
	return c.routesOf(ctx, slices.Collect(maps.Keys(names)))
}

func (c *RouteCache) routesOf(ctx context.Context, list []metasrv.TableName) map[metasrv.TableName]fetchResult {
	routes, err := c.call(ctx, list)
	switch {
	case len(list) > 1 && isTooLarge(err):
		got := c.routesOf(ctx, list[:len(list)/2])
		maps.Copy(got, c.routesOf(ctx, list[len(list)/2:]))
		return got
	case len(list) > 1 && isRefused(err):
		return c.routesEach(ctx, list)
	}
	got := make(map[metasrv.TableName]fetchResult, len(list))
	for _, name := range list {
		got[name] = resultFor(name, routes, err)
	}
	return got
}

// routesEach asks for each table in a separate call.
func (c *RouteCache) routesEach(ctx context.Context, list []metasrv.TableName) map[metasrv.TableName]fetchResult {
	got := make(map[metasrv.TableName]fetchResult, len(list))
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxSingleFetches)
	for _, name := range list {
		g.Go(func() error {
			routes, err := c.call(ctx, []metasrv.TableName{name})
			mu.Lock()
			defer mu.Unlock()
			got[name] = resultFor(name, routes, err)
			return nil
		})
	}
	_ = g.Wait() // each name has its own error
	return got
}

func resultFor(name metasrv.TableName, routes map[metasrv.TableName]*TableRoute, err error) fetchResult {
	switch {
	case err != nil:
		return fetchResult{err: err}
	case routes[name] == nil:
		return fetchResult{err: metasrv.ErrTableNotFound.With("metasrv responded without table %s", name)}
	}
	return fetchResult{route: routes[name]}
}

// call calls Router.Route once.
func (c *RouteCache) call(
	ctx context.Context, names []metasrv.TableName,
) (map[metasrv.TableName]*TableRoute, error) {
	request := &metasrvpb.RouteRequest{Header: &metasrvpb.RequestHeader{
		ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE,
	}}
	for _, name := range names {
		request.TableNames = append(request.TableNames, protoOf(name))
	}
	response, err := c.router.Route(ctx, request)
	if err != nil {
		return nil, err
	}
	routes := make(map[metasrv.TableName]*TableRoute, len(names))
	for _, m := range response.GetTableRoutes() {
		r, err := NewTableRoute(m, response.GetPeers())
		if err != nil {
			return nil, err
		}
		r.Revision = response.GetHeader().GetRevision()
		routes[r.Name] = r
	}
	return routes, nil
}

// isNotFound reports whether metasrv says that the table, its schema or its catalog does not exist.
func isNotFound(err error) bool {
	return kindOf(err) == metasrv.KindNotFound
}

// isRefused reports whether metasrv refused a call because of the requested tables. A call for some
// of these tables may succeed.
func isRefused(err error) bool {
	return err != nil && (isNotFound(err) || kindOf(err) == metasrv.KindInvalidArgument)
}

// isTooLarge reports whether metasrv or gRPC refused a response because it was too large.
func isTooLarge(err error) bool {
	reason := Reason(err)
	return status.Code(err) == codes.ResourceExhausted && (reason == "" || reason == metasrv.ErrTooLarge.Reason)
}

func kindOf(err error) metasrv.Kind {
	if err == nil {
		return metasrv.KindInternal
	}
	return metasrv.ErrorOf(Reason(err), "", "").Kind
}
