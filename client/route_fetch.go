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

// routeFetch is a fetch of one route, shared by concurrent callers. Its results are set before done
// is closed.
type routeFetch struct {
	done  chan struct{}
	route *TableRoute
	err   error
	// staleRoute is the cached route at the start of the fetch, nil if there was none.
	staleRoute *TableRoute
	// abandoned is true if the fetch failed because its initiator's context was done. Other waiting
	// callers must start a new fetch.
	abandoned bool
	// shortTimeout is true if the fetch was limited by fetchTimeout, because a stale route was
	// available as a fallback.
	shortTimeout bool
}

// shouldUseStaleRoute reports whether a failed fetch should fall back to the stale cached route.
func (f *routeFetch) shouldUseStaleRoute() bool {
	return f.staleRoute != nil && !f.abandoned && !isNotFound(f.err)
}

// awaitFetch waits for f, a fetch started by another caller. If a stale route is available and
// fresh is false, it gives up after fetchTimeout and returns false, nil.
func (c *RouteCache) awaitFetch(ctx context.Context, f *routeFetch, fresh bool) (completed bool, err error) {
	waiting := ctx
	if !fresh && f.staleRoute != nil {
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
	// staleFetchTimeout is how long to wait for metasrv, beyond the WithCatchUp time, before
	// falling back to a stale route.
	staleFetchTimeout = time.Second
	// fetchRetryDelay is how long to serve a stale route after a failed fetch before fetching
	// again.
	fetchRetryDelay = time.Second
)

// fetchTimeout returns how long to wait for metasrv before falling back to a stale route. It is at
// most half of ctx's remaining time, so that the caller can still use the route.
func (c *RouteCache) fetchTimeout(ctx context.Context) time.Duration {
	timeout := c.catchUpTimeout + staleFetchTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	return timeout
}

const (
	minCatchUpBackoff = 20 * time.Millisecond
	maxCatchUpBackoff = 200 * time.Millisecond
)

// errFetchPanicked is the result of a fetch that panicked.
var errFetchPanicked = errors.New("the fetch was given up")

// runFetches runs the given fetches and completes each with a route or an error. If all have a
// stale route to fall back on and fresh is false, it waits at most fetchTimeout.
func (c *RouteCache) runFetches(caller context.Context, owned map[metasrv.TableName]*routeFetch, fresh bool) {
	ctx, brief := caller, !fresh
	for _, f := range owned {
		brief = brief && f.staleRoute != nil
	}
	abandoned := func(err error) bool { return isCausedByContext(caller, err) }
	if brief {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(caller, c.fetchTimeout(caller))
		defer cancel()
		abandoned = func(error) bool { return caller.Err() != nil }
	}
	for _, f := range owned {
		f.shortTimeout = brief
	}
	left := make(map[metasrv.TableName]struct{}, len(owned))
	for name := range owned {
		left[name] = struct{}{}
	}
	err := errFetchPanicked
	defer func() {
		for name := range left {
			c.completeFetch(name, owned[name], fetchResult{err: err}, errors.Is(err, errFetchPanicked) || abandoned(err))
		}
	}()
	deadline := time.Now().Add(c.catchUpTimeout)
	for wait := minCatchUpBackoff; ; wait = min(2*wait, maxCatchUpBackoff) {
		late := time.Until(deadline) < wait
		for name, got := range c.fetchRoutes(ctx, left) {
			if got.err == nil && !late && c.needsRefetch(name, owned[name], got.route) {
				continue
			}
			c.completeFetch(name, owned[name], got, abandoned(got.err))
			delete(left, name)
		}
		if len(left) == 0 {
			return
		}
		if !sleepContext(ctx, wait) {
			if err = context.Cause(ctx); err == nil {
				err = context.DeadlineExceeded // the deadline would have passed during the pause
			}
			return
		}
	}
}

// startBackgroundRetries lets failed fetches be repeated without a waiting caller, until stop.
func (c *RouteCache) startBackgroundRetries(ctx context.Context) (stop func()) {
	var retries sync.WaitGroup
	c.mu.Lock()
	defer c.mu.Unlock()
	c.retryInBackground = func(fetches map[metasrv.TableName]*routeFetch) {
		retries.Go(func() { c.runFetches(ctx, fetches, true) }) // a large route may need more than fetchTimeout
	}
	return func() {
		c.mu.Lock()
		c.retryInBackground = nil
		c.mu.Unlock()
		retries.Wait()
	}
}

// isCausedByContext reports whether err may have been caused by ctx. That is possible even before
// the deadline, because a Client gives up when there is no time for another attempt.
func isCausedByContext(ctx context.Context, err error) bool {
	if ctx.Err() != nil {
		return true
	}
	_, bounded := ctx.Deadline()
	return bounded && (errors.Is(err, context.DeadlineExceeded) || status.Code(err) == codes.DeadlineExceeded)
}

// needsRefetch reports whether f must be retried, because r is older than the version passed to
// Invalidate.
func (c *RouteCache) needsRefetch(name metasrv.TableName, f *routeFetch, r *TableRoute) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[name]
	return e != nil && e.fetch == f && e.isBelowMinVersion(r)
}

// completeFetch delivers the result to f's waiters. It also caches the result, unless the entry
// was invalidated or dropped meanwhile.
func (c *RouteCache) completeFetch(name metasrv.TableName, f *routeFetch, got fetchResult, abandoned bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if got.err == nil {
		got.route = c.applyAddressChanges(got.route)
	}
	f.route, f.err, f.abandoned = got.route, got.err, abandoned && got.err != nil
	close(f.done)
	e := c.entries[name]
	if e != nil && e.stale && got.err != nil && !f.abandoned { // also if requests keep invalidating it
		e.retryAt = time.Now().Add(fetchRetryDelay)
	} else if e != nil && got.err == nil {
		e.retryAt = time.Time{}
	}
	if e == nil || e.fetch != f {
		return
	}
	e.fetch = nil
	switch {
	case got.err == nil:
		r := got.route
		if e.route != nil && e.route.Revision > r.Revision {
			r = e.route // Run has stored a newer route
		}
		c.store(name, e, r)
		e.stale = r.Revision < c.watchedSince
	case isNotFound(got.err) || e.route == nil:
		c.drop(name)
	}
}

// fetchResult is the fetched route of one table, or the error.
type fetchResult struct {
	route *TableRoute
	err   error
}

// maxConcurrentFetches limits the concurrency when a rejected batch is retried table by table.
const maxConcurrentFetches = 8

// fetchRoutes fetches the routes of names in one batch. One missing table fails the whole batch, so
// it retries a rejected batch table by table. If the response is too large, it splits the batch in
// half.
func (c *RouteCache) fetchRoutes(ctx context.Context, names map[metasrv.TableName]struct{}) map[metasrv.TableName]fetchResult {
	return c.fetchBatch(ctx, slices.Collect(maps.Keys(names)))
}

func (c *RouteCache) fetchBatch(ctx context.Context, list []metasrv.TableName) map[metasrv.TableName]fetchResult {
	routes, err := c.sendRouteRequest(ctx, list)
	switch {
	case len(list) > 1 && isResponseTooLarge(err):
		got := c.fetchBatch(ctx, list[:len(list)/2])
		maps.Copy(got, c.fetchBatch(ctx, list[len(list)/2:]))
		return got
	case len(list) > 1 && isTableNameError(err):
		return c.fetchIndividually(ctx, list)
	}
	got := make(map[metasrv.TableName]fetchResult, len(list))
	for _, name := range list {
		got[name] = fetchResultFor(name, routes, err)
	}
	return got
}

// fetchIndividually asks for each table in a separate call.
func (c *RouteCache) fetchIndividually(ctx context.Context, list []metasrv.TableName) map[metasrv.TableName]fetchResult {
	got := make(map[metasrv.TableName]fetchResult, len(list))
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxConcurrentFetches)
	for _, name := range list {
		g.Go(func() error {
			routes, err := c.sendRouteRequest(ctx, []metasrv.TableName{name})
			mu.Lock()
			defer mu.Unlock()
			got[name] = fetchResultFor(name, routes, err)
			return nil
		})
	}
	_ = g.Wait() // errors are returned per table in got
	return got
}

func fetchResultFor(name metasrv.TableName, routes map[metasrv.TableName]*TableRoute, err error) fetchResult {
	switch {
	case err != nil:
		return fetchResult{err: err}
	case routes[name] == nil:
		return fetchResult{err: metasrv.ErrTableNotFound.With("metasrv responded without table %s", name)}
	}
	return fetchResult{route: routes[name]}
}

// sendRouteRequest calls Router.Route once.
func (c *RouteCache) sendRouteRequest(
	ctx context.Context, names []metasrv.TableName,
) (map[metasrv.TableName]*TableRoute, error) {
	request := &metasrvpb.RouteRequest{Header: &metasrvpb.RequestHeader{
		ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE,
	}}
	for _, name := range names {
		request.TableNames = append(request.TableNames, tableNameToProto(name))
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

// isNotFound reports whether err means that the table, its schema or its catalog does not exist.
func isNotFound(err error) bool {
	return errorKind(err) == metasrv.KindNotFound
}

// isTableNameError reports whether err was caused by a missing or invalid table name, so that the
// other tables of the batch may succeed.
func isTableNameError(err error) bool {
	return err != nil && (isNotFound(err) || errorKind(err) == metasrv.KindInvalidArgument)
}

// isResponseTooLarge reports whether metasrv or gRPC refused a response because it was too large.
func isResponseTooLarge(err error) bool {
	reason := Reason(err)
	return status.Code(err) == codes.ResourceExhausted && (reason == "" || reason == metasrv.ErrTooLarge.Reason)
}

func errorKind(err error) metasrv.Kind {
	if err == nil {
		return metasrv.KindInternal
	}
	return metasrv.ErrorOf(Reason(err), "", "").Kind
}
