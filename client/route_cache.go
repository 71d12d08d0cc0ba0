package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// RouterSource gives access to the Router service. *Client implements it.
type RouterSource interface {
	Router() metasrvpb.RouterClient
}

// RouteCache caches the routes of tables. It fetches a route on first use, and again after
// Invalidate. Concurrent callers share one fetch. Run keeps the cached routes up to date. A
// RouteCache starts no goroutine that outlives a call, and is safe for concurrent use.
type RouteCache struct {
	source RouterSource
	router metasrvpb.RouterClient
	logger *slog.Logger
	// catchUpTimeout is how long to retry a fetch while metasrv returns an older route version than
	// required.
	catchUpTimeout time.Duration

	// restoreCount returns a counter that changes when the cluster is restored or recovered,
	// which invalidates all cached routes.
	restoreCount func() uint64

	mu                 sync.Mutex
	cachedRestoreCount uint64 // restoreCount for which the entries are valid
	entries            map[metasrv.TableName]*routeEntry
	namesByID          map[metasrv.TableID]metasrv.TableName // index of the cached routes
	// watchedSince is the revision since which Run has seen every change. Routes read at a lower
	// revision may be outdated.
	watchedSince uint64
	// addressChanges holds the node address changes that Run has seen since watchedSince.
	addressChanges map[metasrv.NodeID]addressChange
	// retryInBackground is set during Run. With it, only the first failed fetch of a route delays
	// requests while metasrv is down.
	retryInBackground func(map[metasrv.TableName]*routeFetch)
}

// routeEntry is the cache entry of one table name.
type routeEntry struct {
	route *TableRoute // nil before the first fetch has ended
	// stale is true if the route must be refetched before its next use. minVersion is the lowest
	// acceptable route version for that fetch. It applies only to the table id minVersionTable,
	// because the name may be reused by a new table.
	stale           bool
	minVersion      uint64
	minVersionTable metasrv.TableID
	// retryAt is the time of the next fetch after a failed one. Until then the stale route is
	// served. It is zero if the last fetch succeeded.
	retryAt time.Time
	// fetch is the fetch in progress, or nil. Clearing it keeps the result out of the cache, but
	// callers that are already waiting still receive it.
	fetch *routeFetch
	// changed is closed when route is replaced. RouteCache.Changed creates it on demand.
	changed chan struct{}
}

func (e *routeEntry) isBelowMinVersion(r *TableRoute) bool {
	return r.ID == e.minVersionTable && r.Version < e.minVersion
}

// shouldServeStale reports whether to serve the stale route. That is the case after a failed fetch,
// during both the backoff and the retry.
func (e *routeEntry) shouldServeStale(now time.Time) bool {
	return now.Before(e.retryAt) || e.fetch != nil && !e.retryAt.IsZero()
}

// RouteCacheOption configures a RouteCache.
type RouteCacheOption func(*RouteCache)

// WithRouteLogger sets the logger for Run. By default, Run logs nothing.
func WithRouteLogger(l *slog.Logger) RouteCacheOption { return func(c *RouteCache) { c.logger = l } }

// WithCatchUp sets how long Get waits for metasrv to reach the route version passed to Invalidate.
// After that, Get accepts an older version. Default 1 s.
func WithCatchUp(d time.Duration) RouteCacheOption {
	return func(c *RouteCache) { c.catchUpTimeout = d }
}

// NewRouteCache returns an empty cache.
func NewRouteCache(source RouterSource, options ...RouteCacheOption) *RouteCache {
	c := &RouteCache{
		source:         source,
		router:         source.Router(),
		logger:         slog.New(slog.DiscardHandler),
		catchUpTimeout: time.Second,
		restoreCount:   func() uint64 { return 0 },
		entries:        make(map[metasrv.TableName]*routeEntry),
		namesByID:      make(map[metasrv.TableID]metasrv.TableName),
		addressChanges: make(map[metasrv.NodeID]addressChange),
	}
	if s, ok := source.(interface{ restoreCount() uint64 }); ok {
		c.restoreCount = s.restoreCount
	}
	for _, o := range options {
		o(c)
	}
	return c
}

// resetIfRestored discards all routes if the cluster was restored or recovered. The caller holds
// c.mu.
func (c *RouteCache) resetIfRestored() {
	now := c.restoreCount()
	if now == c.cachedRestoreCount {
		return
	}
	c.cachedRestoreCount, c.watchedSince = now, 0
	clear(c.addressChanges)
	for name := range c.entries {
		c.drop(name)
	}
}

// Get returns the route of the named table. If the table does not exist, Get returns the error of
// Router.Route, which is metasrv.ErrTableNotFound with a Client. Negative results are not cached.
//
// If the route is stale and metasrv is unreachable, Get falls back to the stale route. It waits 2 s
// first, or half of ctx's remaining time if that is less. This is safe because datanodes reject
// requests that use an outdated route. Fresh never returns a stale route.
func (c *RouteCache) Get(ctx context.Context, name metasrv.TableName) (*TableRoute, error) {
	if r := c.cachedRoute(name); r != nil {
		return r, nil
	}
	routes, err := c.GetAll(ctx, name)
	return routes[name], err
}

// Fresh is like Get, but always fetches the route from metasrv and never falls back to a stale one.
func (c *RouteCache) Fresh(ctx context.Context, name metasrv.TableName) (*TableRoute, error) {
	c.Invalidate(name, 0)
	routes, err := c.getAll(ctx, true, name)
	return routes[name], err
}

// cachedRoute returns the cached route, nil if it must be fetched.
func (c *RouteCache) cachedRoute(name metasrv.TableName) *TableRoute {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resetIfRestored()
	if e := c.entries[name]; e != nil && !e.stale {
		return e.route
	}
	return nil
}

// GetAll returns the routes of the named tables, and fetches the missing ones in one call. On
// partial failure, it returns the available routes and an error for each failed table. It falls
// back to stale routes as Get does.
func (c *RouteCache) GetAll(ctx context.Context, names ...metasrv.TableName) (map[metasrv.TableName]*TableRoute, error) {
	return c.getAll(ctx, false, names...)
}

// getAll implements GetAll. If fresh is set, it returns an error where GetAll would use a stale
// route.
func (c *RouteCache) getAll(ctx context.Context, fresh bool, names ...metasrv.TableName) (map[metasrv.TableName]*TableRoute, error) {
	routes := make(map[metasrv.TableName]*TableRoute, len(names))
	failed := make(map[metasrv.TableName]error)
	for again := true; again; {
		owned, joined := c.lookUpOrPlanFetches(names, fresh, routes, failed)
		if len(owned) > 0 {
			c.runFetches(ctx, owned, fresh)
		}
		again = false
		for name, f := range joined {
			completed, err := c.awaitFetch(ctx, f, fresh)
			switch {
			case err != nil:
				failed[name] = err
			case !completed:
				routes[name] = f.staleRoute
			case f.abandoned, f.shortTimeout && fresh && f.err != nil:
				again = true
			default:
				owned[name] = f
			}
		}
		for name, f := range owned {
			switch {
			case f.err == nil:
				routes[name] = f.route
			case !fresh && f.shouldUseStaleRoute():
				routes[name] = f.staleRoute
			default:
				failed[name] = f.err
			}
		}
	}
	var errs []error
	for _, name := range names {
		if err := failed[name]; err != nil {
			errs = append(errs, fmt.Errorf("route of table %s: %w", name, err))
			delete(failed, name)
		}
	}
	if len(errs) == 1 {
		return routes, errs[0]
	}
	return routes, errors.Join(errs...)
}

// lookUpOrPlanFetches adds the cached routes of the named tables to routes. For each cache miss it
// returns a fetch, unless that table has already failed. The caller must run the owned fetches.
// Other callers are already running the joined fetches.
func (c *RouteCache) lookUpOrPlanFetches(
	names []metasrv.TableName, fresh bool, routes map[metasrv.TableName]*TableRoute, failed map[metasrv.TableName]error,
) (owned, joined map[metasrv.TableName]*routeFetch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.resetIfRestored()
	owned, joined = make(map[metasrv.TableName]*routeFetch), make(map[metasrv.TableName]*routeFetch)
	now := time.Now()
	for _, name := range names {
		if routes[name] != nil || failed[name] != nil || owned[name] != nil {
			continue
		}
		e := c.entries[name]
		if e == nil {
			e = &routeEntry{}
			c.entries[name] = e
		}
		switch {
		case e.route != nil && (!e.stale || !fresh && e.shouldServeStale(now)):
			routes[name] = e.route
		case e.route != nil && !fresh && !e.retryAt.IsZero() && c.retryInBackground != nil:
			routes[name], e.retryAt = e.route, now.Add(fetchRetryDelay)
			e.fetch = &routeFetch{done: make(chan struct{}), staleRoute: e.route}
			c.retryInBackground(map[metasrv.TableName]*routeFetch{name: e.fetch})
		case e.fetch != nil:
			joined[name] = e.fetch
		default:
			e.fetch = &routeFetch{done: make(chan struct{}), staleRoute: e.route}
			owned[name] = e.fetch
		}
	}
	return owned, joined
}

// store caches r in e and marks the entry as fresh. The caller holds c.mu.
func (c *RouteCache) store(name metasrv.TableName, e *routeEntry, r *TableRoute) {
	if e.route != nil && e.route.ID != r.ID {
		delete(c.namesByID, e.route.ID)
	}
	if before, ok := c.namesByID[r.ID]; ok && before != name {
		c.drop(before) // the table was renamed
	}
	if e.route != r {
		e.notifyChanged()
	}
	e.route, e.stale, e.minVersion, e.minVersionTable, e.retryAt = r, false, 0, 0, time.Time{}
	c.namesByID[r.ID] = name
}

// drop removes the entry for name. A fetch in progress will not be cached. The caller holds c.mu.
func (c *RouteCache) drop(name metasrv.TableName) {
	if e := c.entries[name]; e != nil && e.route != nil {
		delete(c.namesByID, e.route.ID)
		e.notifyChanged()
	}
	delete(c.entries, name)
}

// Invalidate marks the cached route of the named table as outdated. Call it when a datanode returns
// InvalidRoute, with the route version from that error. If the cached route is older, the next Get
// fetches at least this version, and waits for it as long as WithCatchUp allows.
//
// Also call Invalidate with version 0 when a datanode is unreachable, because an address change
// does not bump the route version. With version 0, the next Get always fetches the route.
//
// The result of a fetch already in progress goes to its waiting callers, but is not cached.
func (c *RouteCache) Invalidate(name metasrv.TableName, atLeastRouteVersion uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[name]
	if e == nil {
		return // nothing to invalidate, and every new fetch is linearizable
	}
	if e.route == nil {
		c.drop(name)
		return
	}
	if atLeastRouteVersion > 0 {
		isNew := !e.stale && e.route.Version >= atLeastRouteVersion
		isComing := e.fetch != nil && e.minVersion >= atLeastRouteVersion
		if isNew || isComing {
			return
		}
	}
	e.fetch = nil
	e.stale = true
	e.minVersion, e.minVersionTable = max(e.minVersion, atLeastRouteVersion), e.route.ID
}

// invalidateRoute marks r as stale, unless it was replaced already.
func (c *RouteCache) invalidateRoute(r *TableRoute) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[r.Name]; e != nil && e.route == r && !e.stale {
		e.stale, e.fetch = true, nil
	}
}
