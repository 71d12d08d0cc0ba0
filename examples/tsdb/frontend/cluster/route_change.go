package cluster

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

// errLeaderChanged means that an RPC was cancelled because the region's leader changed.
var errLeaderChanged = status.Error(codes.Unavailable, "no response, and the region has another leader")

// minRefreshInterval rate-limits route refreshes per table. When a node fails, many writers would
// otherwise refresh the same route repeatedly.
const minRefreshInterval = 250 * time.Millisecond

// routeRefreshTimes records when each table's route was last refreshed after an error.
type routeRefreshTimes struct {
	mu   sync.Mutex
	last map[metasrv.TableName]time.Time
}

// refreshRoute invalidates the table's cached route, at most once per minRefreshInterval.
func (c *Cluster) refreshRoute(name metasrv.TableName) {
	now := time.Now()
	c.refreshes.mu.Lock()
	defer c.refreshes.mu.Unlock()
	if now.Sub(c.refreshes.last[name]) < minRefreshInterval {
		return
	}
	if c.refreshes.last == nil {
		c.refreshes.last = map[metasrv.TableName]time.Time{}
	}
	// Delete old entries, so that the map stays small.
	maps.DeleteFunc(c.refreshes.last, func(_ metasrv.TableName, at time.Time) bool { return now.Sub(at) >= minRefreshInterval })
	c.refreshes.last[name] = now
	c.routes.Invalidate(name, 0)
}

// cancelOnLeaderChange returns a context that is cancelled with errLeaderChanged when r's leader
// changes. This aborts RPCs to a hung former leader. The caller must call done.
func (c *Cluster) cancelOnLeaderChange(ctx context.Context, t *client.TableRoute, r *client.Region) (_ context.Context, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for route := t; ; {
			select {
			case <-ctx.Done():
				return
			case <-c.routes.Changed(route):
			}
			next, err := c.routes.Get(ctx, t.Name)
			if err != nil {
				return // let the RPC run; it reports its own errors
			}
			if now := regionOf(next, r.ID); now == nil || now.LeaderEpoch != r.LeaderEpoch || now.Leader != r.Leader {
				cancel(errLeaderChanged)
				return
			}
			route = next
		}
	})
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// sleepUnlessRouteChanges waits before a retry. The wait ends early if the route of the table
// changes.
func (c *Cluster) sleepUnlessRouteChanges(ctx context.Context, pause time.Duration, t *client.TableRoute) error {
	minWait := time.NewTimer(minBackoff / 2)
	defer minWait.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-minWait.C:
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-timer.C:
	case <-c.routes.Changed(t):
	}
	return nil
}
