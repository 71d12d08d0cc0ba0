package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	minWatchBackoff = 50 * time.Millisecond
	maxWatchBackoff = 2 * time.Second
)

// Run watches route changes and keeps the cached routes up to date. It ignores tables that are not
// cached. While metasrv is unreachable, the cache keeps serving its routes. Calling Run is
// optional.
//
// Run returns context.Cause(ctx) when ctx is done. It fails immediately if the cluster does not
// support Router.Watch.
func (c *RouteCache) Run(ctx context.Context) error {
	defer c.startBackgroundRetries(ctx)()
	var next uint64 // next revision to watch, 0 if the routes must be read again
	wait := minWatchBackoff
	for {
		before := next
		err := c.watchOnce(ctx, &next)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case status.Code(err) == codes.Unimplemented:
			return err
		case Reason(err) == metasrv.ErrCompacted.Reason:
			next = 0
		}
		if next > before {
			wait = minWatchBackoff
		}
		c.logger.Info("the watch of routes was interrupted", "revision", next, "error", shortMessage(err))
		// Add jitter, because all frontends reconnect at the same time when a member fails.
		if !sleepContext(ctx, wait/2+rand.N(wait/2)) {
			<-ctx.Done()
			return context.Cause(ctx)
		}
		wait = min(2*wait, maxWatchBackoff)
	}
}

// watchOnce watches from revision *next until the watch breaks, and advances *next.
func (c *RouteCache) watchOnce(ctx context.Context, next *uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // closes the stream
	if *next == 0 {
		revision, err := c.resync(ctx)
		if err != nil {
			return err
		}
		*next = revision + 1
	}
	stream, err := c.router.Watch(ctx, &metasrvpb.WatchRoutesRequest{StartRevision: *next, SkipSuperseded: true})
	if err != nil {
		return err
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		c.applyEvents(m)
		*next = max(*next, m.GetRevision()+1)
	}
}

// errNoRevision means that a response had no header, so there is no revision to watch from.
var errNoRevision = errors.New("metasrv responded without a revision")

// resync returns the current revision. It marks routes with a lower revision as stale, because
// changes may have been missed.
func (c *RouteCache) resync(ctx context.Context) (uint64, error) {
	response, err := c.router.Route(ctx, &metasrvpb.RouteRequest{Header: &metasrvpb.RequestHeader{
		ReadLevel: metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE,
	}})
	if err != nil {
		return 0, err
	}
	if response.GetHeader() == nil {
		return 0, errNoRevision
	}
	revision := response.GetHeader().GetRevision() // 0 in a cluster without any changes
	c.mu.Lock()
	defer c.mu.Unlock()
	c.watchedSince = revision
	clear(c.addressChanges) // not needed, because all older routes become stale below
	for _, e := range c.entries {
		if e.route != nil && e.route.Revision < revision {
			e.stale = true
		}
	}
	return revision, nil
}

// applyEvents updates the cached routes with the events of one message.
func (c *RouteCache) applyEvents(m *metasrvpb.WatchRoutesResponse) {
	for _, event := range m.GetEvents() {
		switch change := event.GetChange().(type) {
		case *metasrvpb.RouteEvent_Updated:
			r, err := NewTableRoute(change.Updated, m.GetPeers())
			if err != nil {
				// Invalidate the route, so that the next Get refetches it and surfaces the error if
				// it persists.
				table := change.Updated.GetTable()
				c.logger.Warn("a route was not understood", "table_id", table.GetId(), "error", err)
				c.Invalidate(tableNameFromProto(table.GetTableName()), 0)
				continue
			}
			r.Revision = event.GetRevision()
			c.update(r)
		case *metasrvpb.RouteEvent_Removed:
			table := change.Removed
			c.remove(metasrv.TableID(table.GetId()), tableNameFromProto(table.GetTableName()), event.GetRevision())
		case *metasrvpb.RouteEvent_Moved:
			c.updateAddress(change.Moved, event.GetRevision())
		}
	}
}

// update replaces a cached route with r. It does nothing if r's table is not cached, or if the
// cached route is newer.
func (c *RouteCache) update(r *TableRoute) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if before, ok := c.namesByID[r.ID]; ok && before != r.Name {
		c.drop(before) // the table was renamed
	}
	e := c.entries[r.Name]
	if e == nil || e.route != nil && e.route.Revision > r.Revision {
		return
	}
	// Keep an invalidated entry stale, unless r has the version that was passed to Invalidate.
	stale, minVersion := e.stale && (e.minVersion == 0 || e.isBelowMinVersion(r)), e.minVersion
	c.store(r.Name, e, c.applyAddressChanges(r))
	if stale {
		e.stale, e.minVersion, e.minVersionTable = true, minVersion, r.ID
	}
}

// remove evicts a table that was removed at revision, unless the cached route is newer. It also
// discards a pending initial fetch, which may have read the table before the removal.
func (c *RouteCache) remove(id metasrv.TableID, name metasrv.TableName, revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[name]; e != nil && e.route == nil {
		c.drop(name)
	}
	if name, ok := c.namesByID[id]; ok && c.entries[name].route.Revision <= revision {
		c.drop(name)
	}
}

// updateAddress applies a node's new address to all routes older than revision, including routes
// still being fetched. The routes keep their Revision, because they may not include all other
// changes up to revision.
func (c *RouteCache) updateAddress(node *metasrvpb.Peer, revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.addressChanges[metasrv.NodeID(node.GetId())] = addressChange{node.GetAddr(), revision}
	for _, e := range c.entries {
		if e.route == nil {
			continue
		}
		if r := c.applyAddressChanges(e.route); r != e.route {
			e.notifyChanged()
			e.route = r
		}
	}
}

// addressChange is a node's new address, and the revision of the change.
type addressChange struct {
	addr     string
	revision uint64
}

// applyAddressChanges returns r with all node address changes after r.Revision applied. The caller
// holds c.mu.
func (c *RouteCache) applyAddressChanges(r *TableRoute) *TableRoute {
	if len(c.addressChanges) == 0 {
		return r
	}
	return r.withAddresses(func(e Endpoint) string {
		if m, ok := c.addressChanges[e.NodeID]; ok && r.Revision < m.revision {
			return m.addr
		}
		return e.Addr
	})
}
