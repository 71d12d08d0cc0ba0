package console

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	minTTL = time.Second
	// refreshWait is how long a page waits for a call if it may show the previous result.
	refreshWait = 200 * time.Millisecond
	// callTimeout exceeds panelTimeout. So a slow call can finish for the next refresh.
	callTimeout = 30 * time.Second
	// maxCachedBytes limits the encoded size of the shared results. Small and large results each
	// have this limit, so that one long list doesn't keep the summaries out.
	maxCachedBytes, maxSmallResultBytes = 16 << 20, 256 << 10
)

// cachePolicy says how long viewers share the result of a read.
type cachePolicy struct {
	// A result is fresh for minTTL, plus ttlFactor times the duration of its call, up to maxTTL.
	ttlFactor int
	maxTTL    time.Duration
	// staleWhileRevalidate is how long an expired result may be served during a refresh.
	staleWhileRevalidate time.Duration
	// private is true if not every role may make the read. Its result is never shared.
	private bool
}

// policyOf allows stale results only for the expensive summaries.
func policyOf(request proto.Message) cachePolicy {
	policy := cachePolicy{ttlFactor: 4, maxTTL: 10 * time.Second}
	switch r := request.(type) {
	case *metasrvpb.ListCallsRequest, *metasrvpb.GetBackupStatusRequest:
		return cachePolicy{private: true}
	case *metasrvpb.GetHeatMapRequest: // changes once a minute
		return cachePolicy{ttlFactor: 200, maxTTL: 30 * time.Second, staleWhileRevalidate: 30 * time.Second}
	case *metasrvpb.GetProtectionRequest: // reads all routes
		return cachePolicy{ttlFactor: 200, maxTTL: time.Minute, staleWhileRevalidate: 30 * time.Second}
	case *metasrvpb.GetTopLoadRequest:
		if r.GetFilter() == nil {
			policy.staleWhileRevalidate = 30 * time.Second
		}
	}
	return policy
}

// cache lets viewers share reads. That is safe, because every role may make the reads that are not
// private, and each request is authenticated first.
type cache struct {
	mu    sync.Mutex
	calls map[string]*cachedCall

	smallBytes, largeBytes int
}

type cachedCall struct {
	done   chan struct{}
	result proto.Message
	err    error
	// expiresAt is zero while the call runs. previous is the expired call for the same key, while
	// its result may be shown. cache.mu guards both.
	expiresAt time.Time
	previous  *cachedCall
}

// get returns a recent result for key, joins a running call, or starts one. It waits for at most
// panelTimeout.
func (c *cache) get(ctx context.Context, key string, policy cachePolicy, call func(context.Context) (proto.Message, error)) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, panelTimeout)
	defer cancel()
	if policy.private {
		return call(ctx)
	}
	for {
		c.mu.Lock()
		shared, joined := c.calls[key]
		if joined = joined && (shared.expiresAt.IsZero() || time.Now().Before(shared.expiresAt)); !joined {
			if c.calls == nil {
				c.calls = map[string]*cachedCall{}
			}
			shared = &cachedCall{done: make(chan struct{}), previous: shared}
			c.calls[key] = shared
			go c.run(context.WithoutCancel(ctx), key, policy, shared, call)
		}
		previous := shared.previous
		c.mu.Unlock()
		var slow <-chan time.Time
		if previous != nil && policy.staleWhileRevalidate > 0 {
			slow = time.After(refreshWait)
		}
		select {
		case <-slow:
			return previous.result, nil
		case <-ctx.Done():
			return nil, status.Errorf(codes.DeadlineExceeded, "the cluster has not responded within %s", panelTimeout)
		case <-shared.done:
		}
		// The rate limit or the revoked token of another viewer doesn't concern this one.
		if code := status.Code(shared.err); !joined || code != codes.ResourceExhausted && code != codes.Unauthenticated {
			return shared.result, shared.err
		}
	}
}

func (c *cache) run(ctx context.Context, key string, policy cachePolicy, shared *cachedCall, call func(context.Context) (proto.Message, error)) {
	defer close(shared.done)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	shared.result, shared.err = call(ctx)
	size := len(key) + proto.Size(shared.result)
	ttl := min(minTTL+time.Duration(policy.ttlFactor)*time.Since(began), policy.maxTTL)
	c.mu.Lock()
	defer c.mu.Unlock()
	used := &c.smallBytes
	if size > maxSmallResultBytes {
		used = &c.largeBytes
	}
	if shared.err != nil || *used > maxCachedBytes {
		c.evict(key, shared)
		return
	}
	*used += size
	shared.expiresAt, shared.previous = time.Now().Add(ttl), nil
	time.AfterFunc(ttl+policy.staleWhileRevalidate, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		*used -= size
		c.evict(key, shared)
	})
}

// evict forgets a call. c.mu is held.
func (c *cache) evict(key string, call *cachedCall) {
	if current := c.calls[key]; current == call {
		delete(c.calls, key)
	} else if current != nil && current.previous == call {
		current.previous = nil
	}
}

// invalidate makes the next pages show the effect of an action.
func (c *cache) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.calls)
}
