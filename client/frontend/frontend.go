// Package frontend creates tables on datanodes, and sends requests to region leaders. The caller
// supplies the protocol. Package client/datanode has the other side.
package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/internal/deadline"
	"github.com/metasrv/metasrv/client/internal/transfer"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// defaultTimeout limits a call whose context has no deadline.
	defaultTimeout = 30 * time.Second
	// attemptTimeout limits the first attempt. It doubles whenever it expires.
	attemptTimeout = 5 * time.Second
	// refreshInterval keeps the requests to a dead datanode from overloading metasrv.
	refreshInterval = 250 * time.Millisecond
	// watchDelay spares quick requests the goroutine that watches their route.
	watchDelay = 50 * time.Millisecond
	// minBackoff and maxBackoff bound the pause between attempts.
	minBackoff = 10 * time.Millisecond
	maxBackoff = 250 * time.Millisecond
)

// Config has the optional settings of a Frontend.
type Config struct {
	// Name identifies the frontend in metactl status. The default is the host name.
	Name string
	// Pinger lets the Frontend report unreachable datanodes, and create tables without them at
	// once.
	Pinger datanode.Pinger
	// ConnectTimeout is how long the creation of a table waits for a datanode's response to the
	// Pinger. If it is not positive, it is 2 s.
	ConnectTimeout time.Duration
	// Routes replaces the Frontend's own route cache. The caller runs it.
	Routes *client.RouteCache
	// Zone is the frontend's zone. TryFollower prefers the datanodes that have it as their label
	// "zone".
	Zone string
}

// Frontend caches and watches routes, and reports failing requests to metasrv. It is safe for
// concurrent use.
type Frontend struct {
	cfg      Config
	requests requestLog
	client   *client.Client
	routes   *client.RouteCache
	stop     context.CancelFunc
	watching sync.WaitGroup
	// sender names the frontend in an IncarnationStamp.
	sender string
	near   nearNodes

	mu sync.Mutex
	// refreshed has the tables whose routes were invalidated since refreshedSince.
	refreshed      map[metasrv.TableName]bool
	refreshedSince time.Time
	// unreachable has the datanodes that creations could not reach since unreachableSince.
	unreachable      map[uint64]*metasrvpb.Peer
	unreachableSince time.Time
}

// New returns a Frontend. Close it before c.
func New(c *client.Client) *Frontend { return NewWithConfig(c, Config{}) }

// NewWithConfig is like New.
func NewWithConfig(c *client.Client, cfg Config) *Frontend {
	host, _ := os.Hostname() // empty after an error
	cfg.Name = strings.ToValidUTF8(cmp.Or(cfg.Name, host, "unnamed"), "?")
	if cfg.ConnectTimeout <= 0 {
		cfg.ConnectTimeout = defaultConnectTimeout
	}
	ctx, stop := context.WithCancel(context.Background())
	f := &Frontend{cfg: cfg, client: c, routes: cfg.Routes, stop: stop, requests: newRequestLog(), sender: "frontend " + cfg.Name}
	if f.routes == nil {
		f.routes = client.NewRouteCache(c)
		f.watching.Go(func() { _ = f.routes.Run(ctx) }) // without the watch, failed requests refresh routes
	}
	if cfg.Zone != "" {
		f.near.timeouts = make(chan timedOut, maxQueuedTimeouts)
		f.watching.Go(func() { f.watchZones(ctx) })
		f.watching.Go(func() { f.watchTimeouts(ctx) })
	}
	f.watching.Go(func() { f.reportFailures(ctx) })
	return f
}

// Close stops watching routes and reporting.
func (f *Frontend) Close() {
	f.stop()
	f.watching.Wait()
}

// Routes returns the route cache, for requests that span regions.
func (f *Frontend) Routes() *client.RouteCache { return f.routes }

// Sender sends one attempt of a request to a datanode, together with route.
type Sender func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route) error

// NotSent marks the error of a Sender that has certainly sent nothing, so Do knows that the attempt
// had no effect. Otherwise Do treats it like err, which must not be nil.
func NotSent(err error) error { return notSentError{err} }

type notSentError struct{ error }

func (e notSentError) Unwrap() error { return e.error }

// Do sends a request to the leader of the region that has key, the values of the table's partition
// columns. It retries with fresh routes until ctx is done, or for 30 s. Known routes keep working
// while metasrv is down.
//
// For a table that was created without a rule, key is the primary key, or else the time index. A
// split gives such a table a rule on the first of these columns.
//
// A failed attempt may have taken effect, so the request must be safe to repeat. To end the
// retries, send returns an error such as metasrv.ErrInvalidArgument or a gRPC NOT_FOUND.
//
// At the table's limit, Do returns a client.ThrottledError, and the request has had no effect. If
// an earlier attempt of a write may have taken effect, Do waits for the limit and retries.
func (f *Frontend) Do(ctx context.Context, table metasrv.TableName, key []partition.Value, send Sender) error {
	return f.DoWithSchema(ctx, table, key, func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route, _ *metasrvpb.TableSchema) error {
		route.SchemaVersion = 0
		return send(ctx, to, route)
	})
}

// SchemaSender is a Sender whose request depends on the table's schema s.
type SchemaSender func(ctx context.Context, to *metasrvpb.Peer, route *datanode.Route, s *metasrvpb.TableSchema) error

// DoWithSchema is like Do for a request that names columns. If a column was dropped or renamed
// meanwhile, the datanode refuses the request, and send is called with the new schema.
func (f *Frontend) DoWithSchema(ctx context.Context, table metasrv.TableName, key []partition.Value, send SchemaSender) error {
	return f.do(ctx, table, func(route *client.TableRoute) (*client.Region, error) { return regionOf(route, key) }, send)
}

// DoInRegion is like DoWithSchema for a given region, as a scan needs it. It returns
// metasrv.ErrRegionNotFound once a split, merge or truncation has replaced the region.
func (f *Frontend) DoInRegion(ctx context.Context, table metasrv.TableName, region metasrv.RegionID, send SchemaSender) error {
	return f.do(ctx, table, func(route *client.TableRoute) (*client.Region, error) {
		if i := slices.IndexFunc(route.Regions, func(r client.Region) bool { return r.ID == region }); i >= 0 {
			return &route.Regions[i], nil
		}
		return nil, metasrv.ErrRegionNotFound.With("table %s has no region %s", table, region)
	}, send)
}

// Route returns the route of a table. It retries like Do.
func (f *Frontend) Route(ctx context.Context, table metasrv.TableName) (route *client.TableRoute, err error) {
	err = retry(ctx, func(ctx context.Context, _ context.CancelFunc) (_ <-chan struct{}, err error) {
		route, err = f.routes.Get(ctx, table)
		return nil, err
	})
	return route, err
}

func (f *Frontend) do(ctx context.Context, table metasrv.TableName, find func(*client.TableRoute) (*client.Region, error), send SchemaSender) error {
	request := f.NewRequest()
	request.state.isRead = ctx.Value(readKey{}) != nil
	request.timesOut = true
	defer request.End()
	mayBeStored := false
	return retry(ctx, func(ctx context.Context, cancel context.CancelFunc) (<-chan struct{}, error) {
		route, err := f.routes.Get(ctx, table)
		if err != nil {
			return nil, err
		}
		region, err := find(route)
		if err != nil {
			return nil, err
		}
		sent := false
		err = f.sendToLeader(ctx, cancel, route, region, func(ctx context.Context, to *metasrvpb.Peer, r *datanode.Route) error {
			r.SchemaVersion = schema.Version(route.Schema)
			var slowQueryErr error
			err := request.Attempt(region.ID, region.Leader, func() error {
				err := send(ctx, to, r, route.Schema)
				if notSent, ok := errors.AsType[notSentError](err); ok {
					return notSent.Unwrap()
				}
				sent = true
				if transfer.MeterOf(ctx).Working() && deadline.Reached(ctx) { // the region works
					slowQueryErr = err
					return nil
				}
				return err
			})
			return cmp.Or(err, slowQueryErr)
		})
		if throttled, ok := client.AsThrottled(err); ok {
			if !mayBeStored {
				return nil, throttled
			}
			if !throttled.Wait(ctx) {
				<-ctx.Done() // the attempt ends before the limit allows a retry
			}
			return nil, metasrv.ErrOutcomeUnknown.With("an attempt has failed, and then %v", throttled)
		}
		if !isTransient(err) {
			return nil, err
		}
		mayBeStored = mayBeStored || sent && !request.state.isRead
		defer f.refresh(table)
		return f.routes.Changed(route), err
	})
}

// refresh has a route fetched again, once in each refreshInterval.
func (f *Frontend) refresh(table metasrv.TableName) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.refreshedSince) > refreshInterval {
		f.refreshed, f.refreshedSince = map[metasrv.TableName]bool{}, time.Now()
	}
	if !f.refreshed[table] {
		f.refreshed[table] = true
		f.routes.Invalidate(table, 0)
	}
}

func regionOf(route *client.TableRoute, key []partition.Value) (*client.Region, error) {
	rule, err := route.Partitioner()
	if err != nil {
		return nil, err
	}
	i, err := rule.Find(key[:min(len(key), len(rule.Columns()))]...)
	if err != nil {
		return nil, err
	}
	return &route.Regions[i], nil
}

// sendToLeader calls send. It calls cancel if the region gets another leader meanwhile.
func (f *Frontend) sendToLeader(ctx context.Context, cancel context.CancelFunc, route *client.TableRoute, region *client.Region, send Sender) error {
	if !region.HasLeader() {
		return client.ErrRegionUnavailable.With("region %s has no leader: see metactl region get %s", region.ID, region.ID)
	}
	watch := time.AfterFunc(watchDelay, func() { // it ends with the attempt
		if f.awaitNewLeader(ctx, route, region) {
			cancel()
		}
	})
	defer watch.Stop()
	err := send(ctx, peerOf(region.Leader), f.RouteTo(region, region.Leader))
	if isTransient(err) {
		return fmt.Errorf("node %s at %s: %w", region.Leader.NodeID, region.Leader.Addr, err)
	}
	return err
}

// awaitNewLeader returns true once region has another leader than in route. It returns false when
// ctx is done, or if the route can't be fetched.
func (f *Frontend) awaitNewLeader(ctx context.Context, route *client.TableRoute, region *client.Region) bool {
	same := func(r client.Region) bool { return r.ID == region.ID && r.LeaderEpoch == region.LeaderEpoch }
	for slices.ContainsFunc(route.Regions, same) {
		select {
		case <-ctx.Done():
			return false
		case <-f.routes.Changed(route):
		}
		var err error
		if route, err = f.routes.Get(ctx, route.Name); err != nil || ctx.Err() != nil {
			return false
		}
	}
	return true
}

// RouteTo returns the route for a request to one replica of region.
func (f *Frontend) RouteTo(region *client.Region, replica client.Endpoint) *datanode.Route {
	return &datanode.Route{
		ClusterId: f.client.ClusterID(), NodeId: uint64(replica.NodeID), Stamp: f.IncarnationStamp(),
		RegionId: uint64(region.ID), ReplicaId: uint64(replica.ReplicaID), LeaderEpoch: region.LeaderEpoch,
	}
}

// IncarnationStamp returns the stamp of RouteTo, for a database with routes of its own. It may be
// nil.
func (f *Frontend) IncarnationStamp() *metasrvpb.IncarnationStamp {
	return f.client.IncarnationStamp(f.sender)
}

func peerOf(e client.Endpoint) *metasrvpb.Peer {
	return &metasrvpb.Peer{Id: uint64(e.NodeID), Addr: e.Addr}
}

// isTransient reports whether another attempt may succeed after err.
func isTransient(err error) bool {
	if err == nil {
		return false
	}
	switch status.Code(datanode.ToGRPC(err)) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.Unknown:
		return true
	}
	_, outdated := datanode.AsInvalidRoute(err)
	return outdated
}

// retry repeats attempt while its error is transient. The returned channel shortens the pause. An
// attempt may cancel its own context.
func retry(ctx context.Context, attempt func(context.Context, context.CancelFunc) (<-chan struct{}, error)) error {
	if _, limited := ctx.Deadline(); !limited {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	var last error
	for pause, timeout := minBackoff, attemptTimeout; ctx.Err() == nil || last == nil; pause = min(2*pause, maxBackoff) {
		limited, cancel := transfer.Attempt(ctx, timeout)
		wake, err := attempt(limited, cancel)
		if !isTransient(err) {
			cancel()
			return err
		}
		interrupted := deadline.Reached(limited)
		if interrupted && !errors.Is(limited.Err(), context.Canceled) {
			timeout *= 2
		}
		cancel()
		if last == nil || !interrupted || !deadline.Reached(ctx) { // an interrupted attempt says less
			last = err
		}
		select {
		case <-ctx.Done():
		case <-time.After(pause):
		case <-wake:
			time.Sleep(minBackoff)
		}
	}
	return fmt.Errorf("%w: %w", ctx.Err(), last)
}
