package frontend

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/internal/deadline"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/router/partition"
)

const (
	// A near datanode that lets a request time out is skipped for skipFactor times as long as the
	// request has waited. It is then skipped until it responds to a ping, or for unreachableMemory.
	skipFactor = 5
	// maxQueuedTimeouts is the capacity of nearNodes.timeouts.
	maxQueuedTimeouts = 64
	// zoneRetryDelay is the pause before a failed watch of the zones begins again.
	zoneRetryDelay = 5 * time.Second
)

// nearNodes has the zones of the datanodes. It is empty for a Frontend without a zone.
type nearNodes struct {
	zones    client.Zones
	timeouts chan timedOut
	// skipped has the ids of the near datanodes that don't respond, as keys.
	skipped sync.Map
}

// timedOut describes a request that has got no response from a near datanode.
type timedOut struct {
	to     client.Endpoint
	waited time.Duration
}

// TryFollower makes one attempt to send a request to a random follower of the region that has key.
// It returns client.ErrRegionUnavailable if there is none.
//
// With Config.Zone, it first tries each follower in that zone, in random order, while the errors
// are transient. It skips the ones that have just let a request time out. It never asks the region
// leader, even if that is the only replica in the zone.
func (f *Frontend) TryFollower(ctx context.Context, table metasrv.TableName, key []partition.Value, send SchemaSender) error {
	route, err := f.routes.Get(ctx, table)
	if err != nil {
		return err
	}
	region, err := regionOf(route, key)
	if err != nil {
		return err
	}
	err = client.ErrRegionUnavailable.With("region %s has no follower", region.ID)
	for _, follower := range f.followersToTry(region) {
		to := f.RouteTo(region, follower)
		to.SchemaVersion = schema.Version(route.Schema)
		sent := time.Now()
		err = send(ctx, peerOf(follower), to, route.Schema)
		if !isTransient(err) {
			return err
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return err
		}
		if deadline.Reached(ctx) {
			f.noteTimeout(timedOut{follower, time.Since(sent)})
			return err
		}
	}
	return err
}

// followersToTry returns the near followers that are not skipped, and then one far follower. A
// second far follower would cost as much time as the region leader.
func (f *Frontend) followersToTry(region *client.Region) []client.Endpoint {
	var near, far []client.Endpoint
	for _, i := range rand.Perm(len(region.Followers)) {
		follower := region.Followers[i]
		if !f.isNear(follower.NodeID) {
			far = append(far, follower)
		} else if _, skipped := f.near.skipped.Load(follower.NodeID); !skipped {
			near = append(near, follower)
		}
	}
	return slices.Concat(near, far[:min(len(far), 1)])
}

func (f *Frontend) isNear(node metasrv.NodeID) bool {
	return f.cfg.Zone != "" && f.near.zones.Of(node) == f.cfg.Zone
}

// noteTimeout has a near datanode skipped. Otherwise each request of the zone would wait for it.
func (f *Frontend) noteTimeout(t timedOut) {
	if !f.isNear(t.to.NodeID) {
		return
	}
	if _, skipped := f.near.skipped.LoadOrStore(t.to.NodeID, struct{}{}); skipped {
		return
	}
	select {
	case f.near.timeouts <- t:
	default:
		f.near.skipped.Delete(t.to.NodeID)
	}
}

// watchTimeouts ends the skipping of datanodes that respond again, until ctx is done.
func (f *Frontend) watchTimeouts(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case t := <-f.near.timeouts:
			f.watching.Go(func() { f.awaitRecovery(ctx, t) })
		}
	}
}

func (f *Frontend) awaitRecovery(ctx context.Context, t timedOut) {
	defer f.near.skipped.Delete(t.to.NodeID)
	ctx, cancel := context.WithTimeout(ctx, unreachableMemory)
	defer cancel()
	if sleep.For(ctx, skipFactor*t.waited) && f.cfg.Pinger != nil {
		_ = f.awaitPing(ctx, peerOf(t.to)) // after an error, the next request tries the datanode
	}
}

// watchZones keeps the zones of the datanodes up to date until ctx is done.
func (f *Frontend) watchZones(ctx context.Context) {
	for ctx.Err() == nil {
		_ = f.near.zones.Run(ctx, f.client) // the last known zones stay
		sleep.For(ctx, zoneRetryDelay)
	}
}
