package shared

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
)

// firstLeaseTimeout is how long a request waits for the first lease of its epoch. Frontends may
// learn of a new owner before the owner does.
const firstLeaseTimeout = 500 * time.Millisecond

// Write runs a write on the region that route names, and waits while the region opens. write
// durably stores the change, and returns its size in bytes. Calls of write may overlap. Their
// context also ends when the node gives the region up.
//
// Write returns nil when the write may be acknowledged. After an error, the write may still take
// effect, so a retry must be harmless. A client.ThrottledError means that write was not called.
// datanode.ToGRPC converts the errors, so that package frontend retries.
func (n *Node[R]) Write(ctx context.Context, route *datanode.Route, write func(ctx context.Context, region R) (bytes int, err error)) error {
	return n.serve(ctx, route, func(ctx context.Context, o *opening[R]) error {
		region := o.info.Region
		n.limiter.CountUnsentWrites(region, route.GetUnsentRequests())
		if err := n.limiter.AdmitWrite(region, 0); err != nil {
			return err
		}
		bytes, err := write(ctx, o.region)
		if n.limiter.ChargeWrite(region, bytes); bytes > 0 {
			o.info.Units.Wrote(bytes)
		}
		if o.checkLease() != nil {
			return metasrv.ErrOutcomeUnknown.With("the lease of region %s in epoch %d ended before the write was complete", region, o.epoch.Load())
		}
		return err
	})
}

// Read is like Write for a linearizable read. read returns the size of its result in bytes, and
// must see only durable writes. Send the result only if Read returns nil.
func (n *Node[R]) Read(ctx context.Context, route *datanode.Route, read func(ctx context.Context, region R) (bytes int, err error)) error {
	return n.serve(ctx, route, func(ctx context.Context, o *opening[R]) error {
		n.limiter.CountUnsentReads(o.info.Region, route.GetUnsentRequests())
		if err := n.limiter.AdmitRead(o.info.Region); err != nil {
			return err
		}
		bytes, err := read(ctx, o.region)
		if bytes > 0 {
			o.info.Units.Read(bytes)
		}
		return cmp.Or(o.checkLease(), err) // an error, such as "not found", may be stale too
	})
}

// serve calls handle if the region of route is open and has a lease. The region is not closed
// before handle returns.
func (n *Node[R]) serve(ctx context.Context, route *datanode.Route, handle func(context.Context, *opening[R]) error) error {
	if err := n.checkAddressee(ctx, route); err != nil {
		return err
	}
	n.health.noteRequest()
	o, err := n.awaitOpen(ctx, route)
	if err != nil {
		return err
	}
	return o.handle(ctx, handle)
}

// handle runs a request, whose context ends with the opening.
func (o *opening[R]) handle(ctx context.Context, request func(context.Context, *opening[R]) error) error {
	if err := o.admit(); err != nil {
		return err
	}
	defer o.requests.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.ctx, cancel)()
	return request(ctx, o)
}

// awaitOpen returns the opening that route names, once it is open or has ended.
func (n *Node[R]) awaitOpen(ctx context.Context, route *datanode.Route) (*opening[R], error) {
	region, epoch := metasrv.RegionID(route.GetRegionId()), route.GetLeaderEpoch()
	o := n.lookup(region)
	if o != nil && o.mayLackFirstLease(epoch) {
		limited, cancel := context.WithTimeout(ctx, firstLeaseTimeout)
		defer cancel()
		_ = n.cfg.Keeper.AwaitFirstLease(limited, region, epoch) // the lease is checked below
		o = n.lookup(region)
	}
	switch {
	case o == nil:
		return nil, &datanode.InvalidRouteError{Region: region, Message: "the region is not on this datanode"}
	case epoch != o.epoch.Load() || route.GetReplicaId() != uint64(o.replica):
		return nil, o.invalidRoute("the region on this datanode has another replica id or leader_epoch")
	case o.isRetained():
		return nil, o.invalidRoute("the table is dropped")
	case o.checkLease() != nil:
		return o, nil
	}
	select {
	case <-o.readiness():
	case <-o.ctx.Done():
	case <-ctx.Done():
		return nil, fmt.Errorf("region %s is still opening: %w", region, ctx.Err())
	}
	return o, nil
}

// mayLackFirstLease reports whether the first lease in epoch may still be on its way.
func (o *opening[R]) mayLackFirstLease(epoch uint64) bool {
	if current := o.epoch.Load(); epoch != current {
		return epoch > current
	}
	return o.ctx.Err() == nil && (!isClosed(o.opened) || epoch > o.info.Epoch && o.checkLease() != nil)
}

// checkAddressee returns an error unless route is for this node, in this incarnation of its
// cluster. The guard gets no epoch, because no request raises the epoch of an opening.
func (n *Node[R]) checkAddressee(ctx context.Context, route *datanode.Route) error {
	if err := cmp.Or(n.Self().Check(route.GetClusterId(), metasrv.NodeID(route.GetNodeId())), n.checkRegistered()); err != nil {
		return err
	}
	return n.guard.Check(ctx, route, 0)
}

// admit adds a request to o.requests, if the region is open and has a lease.
func (o *opening[R]) admit() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ctx.Err() != nil {
		return o.invalidRoute(context.Cause(o.ctx).Error())
	}
	if err := o.checkLease(); err != nil {
		return err
	}
	if !isClosed(o.ready) {
		return metasrv.ErrNotReady.With("region %s is still opening", o.info.Region)
	}
	o.requests.Add(1)
	return nil
}

func (o *opening[R]) invalidRoute(message string) error {
	return &datanode.InvalidRouteError{Message: message, Region: o.info.Region, Replica: o.replica, LeaderEpoch: o.epoch.Load()}
}
