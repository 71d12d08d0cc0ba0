package client

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// identity is one incarnation of a cluster. A new incarnation begins when the cluster is
// restored or recovered.
type identity struct {
	cluster, incarnation uint64
	// generation is the number of earlier incarnations.
	generation uint64
	// restoredAt is the wall time at which the incarnation began, or 0 if it is unknown.
	restoredAt uint64
}

// compare returns -1 or 1 if i began before or after known, and 0 if that can't be told. Each
// restore of one backup has the same generation, so the time comes first.
func (i identity) compare(known identity) int {
	if i.restoredAt != 0 && i.restoredAt != known.restoredAt {
		return cmp.Compare(i.restoredAt, known.restoredAt)
	}
	return cmp.Compare(i.generation, known.generation)
}

// identityTracker tracks the current incarnation of the cluster by the headers of responses.
// Revisions, routes and sessions of one incarnation are not used in the next one, where they may
// mean something else. Responses from an earlier incarnation are rejected, because its members may
// still run for a moment.
type identityTracker struct {
	logger *slog.Logger
	// changed is called when a new incarnation has begun.
	changed func()

	current atomic.Pointer[identity]
	// number counts the changes of current.
	number atomic.Uint64
	mu     sync.Mutex
}

// observe learns the incarnation from a member's response. If it returns an error, the response
// must not be used.
func (l *identityTracker) observe(member string, response any) error {
	now := identityOf(responseHeader(response))
	if now.cluster == 0 {
		return nil
	}
	if known := l.current.Load(); known != nil && *known == now {
		return nil
	}
	return l.compare(member, now)
}

// check returns an error if a response is not from the current incarnation. Unlike observe, it
// never adopts a new incarnation. That is left to the calls of the program: a write that is based
// on reads from the previous incarnation must be refused.
func (l *identityTracker) check(member string, h *metasrvpb.ResponseHeader) error {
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

func identityOf(h *metasrvpb.ResponseHeader) identity {
	return identity{h.GetClusterId(), h.GetClusterIncarnation(), h.GetClusterGeneration(), h.GetClusterRestoredAtMs()}
}

func (l *identityTracker) compare(member string, now identity) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.current.Load()
	switch {
	case known == nil:
		l.current.Store(&now)
		return nil
	case *known == now:
		return nil
	case known.cluster != now.cluster:
		return errOtherCluster(member, now.cluster, known.cluster)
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
	l.number.Add(1)
	l.changed()
	return nil
}

// cluster returns the id of the cluster, 0 if it is unknown.
func (l *identityTracker) cluster() uint64 {
	if known := l.current.Load(); known != nil {
		return known.cluster
	}
	return 0
}

// incarnation returns the current incarnation. It returns 0 for the first incarnation, and if the
// incarnation is unknown.
func (l *identityTracker) incarnation() uint64 {
	if known := l.current.Load(); known != nil {
		return known.incarnation
	}
	return 0
}

// incarnationNumber returns a number that changes when a new incarnation of the cluster begins.
func (c *Client) incarnationNumber() uint64 { return c.identities.number.Load() }

// checkIncarnation asks a member for its incarnation after it refused a request with
// ErrClusterMismatch, because the refusal has the incarnation only in its text. It returns an error
// if responses of this member must not be used.
func (c *Client) checkIncarnation(ctx context.Context, member string) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.AttemptTimeout)
	defer cancel()
	response, err := c.listMembers(ctx, member)
	if err != nil {
		return nil // the caller returns the refusal
	}
	return c.identities.observe(member, response)
}

// errIncarnationEnded returns the error of a write that began in an earlier incarnation of the
// cluster.
func errIncarnationEnded(method string) error {
	e := metasrv.ErrClusterMismatch.With("%s was not executed, because the cluster was restored or recovered meanwhile. Read the data again on which the request depends", method)
	return newError(method, status.Error(codes.FailedPrecondition, e.Message), nil, e)
}
