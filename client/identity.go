package client

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// clusterIdentity identifies a cluster and its incarnation. Each restore or recovery starts a new
// incarnation.
type clusterIdentity struct {
	cluster, incarnation uint64
	// generation is the number of earlier incarnations.
	generation uint64
	// restoredAt is the wall time at which the incarnation began, or 0 if it is unknown.
	restoredAt uint64
	// rehearsal is true for a copy beside the original cluster, which replaces no incarnation.
	rehearsal bool
}

// compare returns -1 if i is an older incarnation than the given one, 1 if it is newer, and 0 if
// the order is unknown.
func (i clusterIdentity) compare(known clusterIdentity) int {
	return i.stamp("").Compare(known.stamp(""))
}

func (i clusterIdentity) stamp(sender string) *metasrvpb.IncarnationStamp {
	return &metasrvpb.IncarnationStamp{Incarnation: i.incarnation, Generation: i.generation, RestoredAtMs: i.restoredAt, Rehearsal: i.rehearsal, Sender: sender}
}

// clusterIdentityTracker detects a cluster restore or recovery (a new incarnation) from response
// headers. Revisions, routes and sessions are valid only within one incarnation. Members of an
// earlier incarnation may still be running, so their responses are rejected.
type clusterIdentityTracker struct {
	logger *slog.Logger
	// onChange is called after a cluster restore or recovery is detected.
	onChange func()

	// expected is the only cluster that the first response may come from, or 0 for any.
	expected atomic.Uint64
	current  atomic.Pointer[clusterIdentity]
	// changeCount counts the detected restores and recoveries.
	changeCount atomic.Uint64
	mu          sync.Mutex
}

// observe updates the tracked cluster identity from member's response. If it returns an error, the
// response must be discarded.
func (l *clusterIdentityTracker) observe(member string, response any) error {
	now := identityOf(responseHeader(response))
	if now.cluster == 0 {
		return nil
	}
	if known := l.current.Load(); known != nil && *known == now {
		return nil
	}
	return l.adoptIfNewer(member, now)
}

// checkSameIncarnation returns an error if h is not from the current cluster incarnation. Unlike
// observe, it never switches to a newer incarnation, so background requests use it. A switch in the
// background would hide a restore from the application, which could then base a write on outdated
// reads.
func (l *clusterIdentityTracker) checkSameIncarnation(member string, h *metasrvpb.ResponseHeader) error {
	known := l.current.Load()
	switch now := identityOf(h); {
	case now.cluster == 0 || known == nil || now == *known:
		return nil
	case now.cluster != known.cluster:
		return errOtherCluster(member, now.cluster, known.cluster)
	default:
		return status.Errorf(codes.FailedPrecondition, "metasrv at %s runs incarnation %016x of cluster %d, not incarnation %016x",
			member, now.incarnation, now.cluster, known.incarnation)
	}
}

func identityOf(h *metasrvpb.ResponseHeader) clusterIdentity {
	return clusterIdentity{h.GetClusterId(), h.GetClusterIncarnation(), h.GetClusterGeneration(), h.GetClusterRestoredAtMs(), h.GetClusterRehearsal()}
}

func (l *clusterIdentityTracker) adoptIfNewer(member string, now clusterIdentity) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.current.Load()
	switch expected := l.expected.Load(); {
	case known == nil && expected != 0 && expected != now.cluster:
		return errOtherCluster(member, now.cluster, expected)
	case known == nil:
		l.current.Store(&now)
		return nil
	case *known == now:
		return nil
	case known.cluster != now.cluster:
		return errOtherCluster(member, now.cluster, known.cluster)
	case now.rehearsal != known.rehearsal:
		return status.Errorf(codes.Unavailable, "metasrv at %s is ignored, because this client can't change between cluster %d and a rehearsal of its restore",
			member, now.cluster)
	case now.compare(*known) < 0:
		return status.Errorf(codes.Unavailable, "metasrv at %s still runs incarnation %016x of cluster %d, which was restored or recovered since. Its responses are ignored",
			member, now.incarnation, now.cluster)
	case now.compare(*known) == 0:
		return metasrv.ErrClusterMismatch.With("metasrv at %s runs incarnation %016x of cluster %d, but other members run incarnation %016x. The cluster was restored or recovered twice from the same state: stop one of the two",
			member, now.incarnation, now.cluster, known.incarnation)
	}
	l.logger.Warn("the cluster was restored or recovered: cached routes and sessions are discarded",
		"member", member, "cluster_id", now.cluster, "incarnation", now.incarnation, "before", known.incarnation)
	l.current.Store(&now)
	l.changeCount.Add(1)
	l.onChange()
	return nil
}

// clusterID returns the id of the cluster, 0 if it is unknown.
func (l *clusterIdentityTracker) clusterID() uint64 {
	if known := l.current.Load(); known != nil {
		return known.cluster
	}
	return l.expected.Load()
}

// incarnation returns the id of the current cluster incarnation. It returns 0 if the cluster was
// never restored or recovered, or has not responded yet.
func (l *clusterIdentityTracker) incarnation() uint64 {
	if known := l.current.Load(); known != nil {
		return known.incarnation
	}
	return 0
}

// IncarnationStamp returns the stamp for a request to a datanode, which protects the datanode from
// a restored copy of its cluster. sender names the caller in metactl status. The result is nil if
// the cluster was never restored or recovered, or has not responded yet.
func (c *Client) IncarnationStamp(sender string) *metasrvpb.IncarnationStamp {
	known := c.identities.current.Load()
	if known == nil || known.incarnation == 0 {
		return nil
	}
	return known.stamp(sender)
}

// restoreCount returns a counter that increases whenever the client detects a cluster restore
// or recovery.
func (c *Client) restoreCount() uint64 { return c.identities.changeCount.Load() }

// checkIncarnation asks member for its cluster incarnation, and returns an error if the member's
// responses must be discarded. Call it after an ErrClusterMismatch, because that error lacks a
// machine-readable incarnation.
func (c *Client) checkIncarnation(ctx context.Context, member string) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	response, err := c.listMembers(ctx, member)
	if err != nil {
		return nil // the caller reports the original ErrClusterMismatch
	}
	return c.identities.observe(member, response)
}

// errClusterRestored returns the error for a write that was interrupted by a cluster restore or
// recovery.
func errClusterRestored(method string) error {
	e := metasrv.ErrClusterMismatch.With("%s was not executed, because the cluster was restored or recovered meanwhile. Read the data again on which the request depends", method)
	return newError(method, status.Error(codes.FailedPrecondition, e.Message), nil, e)
}
