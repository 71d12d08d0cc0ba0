package datanode

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
)

type unthrottledKey struct{}

// Unthrottled marks the context of a Node.Write that the limit of its table neither refuses nor
// counts. Use it for the engine's own writes, and for writes that Node.AdmitWrite has admitted. The
// limit doesn't refuse a Node.Read with this context either, such as that of a backup.
func Unthrottled(ctx context.Context) context.Context {
	return context.WithValue(ctx, unthrottledKey{}, true)
}

// limiterUnlessUnthrottled is limiterFor, or nil for a context of Unthrottled.
func (n *Node[R]) limiterUnlessUnthrottled(ctx context.Context, route *Route) *client.TableLimiter {
	if ctx.Value(unthrottledKey{}) != nil {
		return nil
	}
	return n.limiterFor(route)
}

// AdmitWrite charges a write to the limit of its table, or returns a client.ThrottledError. It is
// for engines that run several requests as one Write, with an Unthrottled context.
func (n *Node[R]) AdmitWrite(route *Route, bytes int) error {
	return admitWrite(n.limiterFor(route), route, bytes)
}

func admitWrite(limiter *client.TableLimiter, route *Route, bytes int) error {
	region := metasrv.RegionID(route.GetRegionId())
	limiter.CountUnsentWrites(region, route.GetUnsentRequests())
	return limiter.AdmitWrite(region, bytes)
}

func admitRead(limiter *client.TableLimiter, route *Route) error {
	region := metasrv.RegionID(route.GetRegionId())
	limiter.CountUnsentReads(region, route.GetUnsentRequests())
	return limiter.AdmitRead(region)
}

// limiterFor returns nil for an outdated route. Such a request fails anyway, and its sender must
// learn that from the error.
func (n *Node[R]) limiterFor(route *Route) *client.TableLimiter {
	s, err := n.manager.checkAddressee(context.Background(), route)
	epoch := route.GetLeaderEpoch()
	if err != nil || uint64(s.ID) != route.GetReplicaId() || epoch < s.Epoch || epoch == s.Epoch && (!s.Leads() || s.isSealed()) {
		return nil
	}
	return n.limiter
}
