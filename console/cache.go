package console

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// A result is shared for minTTL, plus ttlFactor times the duration of its call, up to maxTTL.
	minTTL, ttlFactor, maxTTL = time.Second, 4, 10 * time.Second
	// callTimeout exceeds panelTimeout. So a slow call can finish for the next refresh.
	callTimeout = 30 * time.Second
	// maxCachedBytes limits the encoded size of the shared results.
	maxCachedBytes = 16 << 20
)

// cache lets viewers share reads. That is safe, because every role may make all reads of the
// console, and each request is authenticated first.
type cache struct {
	mu    sync.Mutex
	calls map[string]*cachedCall
	bytes int
}

type cachedCall struct {
	done   chan struct{}
	result proto.Message
	err    error
}

// get returns a recent result for key, joins a running call, or starts one. It waits for at most
// panelTimeout.
func (c *cache) get(ctx context.Context, key string, call func(context.Context) (proto.Message, error)) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, panelTimeout)
	defer cancel()
	for {
		c.mu.Lock()
		shared, joined := c.calls[key]
		if !joined {
			if c.calls == nil {
				c.calls = map[string]*cachedCall{}
			}
			shared = &cachedCall{done: make(chan struct{})}
			c.calls[key] = shared
			go c.run(context.WithoutCancel(ctx), key, shared, call)
		}
		c.mu.Unlock()
		select {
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

func (c *cache) run(ctx context.Context, key string, shared *cachedCall, call func(context.Context) (proto.Message, error)) {
	defer close(shared.done)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	began := time.Now()
	shared.result, shared.err = call(ctx)
	size := len(key) + proto.Size(shared.result)
	expire := func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.bytes -= size; c.calls[key] == shared {
			delete(c.calls, key)
		}
	}
	c.mu.Lock()
	full := c.bytes > maxCachedBytes
	c.bytes += size
	c.mu.Unlock()
	if shared.err != nil || full {
		expire()
		return
	}
	time.AfterFunc(min(minTTL+ttlFactor*time.Since(began), maxTTL), expire)
}

// invalidate makes the next pages show the effect of an action.
func (c *cache) invalidate() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.calls)
}
