package server

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

const (
	// smallRequest is the largest size in bytes of a request that is always received. The limit of
	// requests at a time bounds the memory for small requests.
	smallRequest = 4 << 10
	// memoryPatience is the default of requestMemory.patience.
	memoryPatience = 10 * time.Second
	// retryInterval is the time between the retries of two refused requests, and maxRetryDelay the
	// longest time until a retry.
	retryInterval, maxRetryDelay = 5 * time.Millisecond, 5 * time.Second
)

// requestMemory limits the memory for large requests that arrive or are being handled.
type requestMemory struct {
	room    atomic.Pointer[memoryRoom]
	waiting atomic.Int64
	retries retries
	// patience is how long a request waits for memory at most.
	patience time.Duration
}

// memoryRoom is the memory for requests under one value of the limit.
type memoryRoom struct {
	*semaphore.Weighted
	bytes int64
}

// set changes the limit. 0 means no limit. Requests that have their memory keep it.
func (m *requestMemory) set(bytes uint64) {
	next := &memoryRoom{bytes: int64(bytes)}
	if now := m.room.Load(); now != nil && now.bytes == next.bytes {
		return
	}
	next.Weighted = semaphore.NewWeighted(next.bytes)
	m.room.Store(next)
}

// reserved is memory that a request has. The zero value is none.
type reserved struct {
	room  *memoryRoom
	bytes int64
}

// shrink returns the memory above this number of bytes.
func (r *reserved) shrink(bytes int) {
	if surplus := r.bytes - int64(bytes); r.room != nil && surplus > 0 {
		r.room.Release(surplus)
		r.bytes -= surplus
	}
}

// take reserves memory for a request. If there is none, the request waits for its turn, for at most
// half of the caller's time. Then take returns ErrOverloaded.
//
// gRPC has received the first streamWindow bytes of each waiting request. These bytes together may
// take as much memory as the limit allows for the others.
func (m *requestMemory) take(ctx context.Context, bytes int) (reserved, error) {
	room := m.room.Load()
	if room.bytes == 0 {
		return reserved{}, nil
	}
	r := reserved{room, int64(bytes)}
	if room.TryAcquire(r.bytes) {
		return r, nil
	}
	defer m.waiting.Add(-1)
	if m.waiting.Add(1) <= room.bytes/streamWindow {
		patience := m.patience
		if deadline, limited := ctx.Deadline(); limited {
			patience = min(patience, time.Until(deadline)/2)
		}
		patient, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		if room.Acquire(patient, r.bytes) == nil {
			return r, nil
		}
	}
	if ctx.Err() != nil {
		return reserved{}, context.Cause(ctx)
	}
	return reserved{}, rpcerr.RetryAfter(m.retries.next(time.Now()), metasrv.ErrOverloaded.With(
		"this member receives and handles large requests of %d MiB already, which is the limit (--max-request-memory): try again later",
		room.bytes>>20))
}

// short reports whether requests wait for memory.
func (m *requestMemory) short() bool { return m.waiting.Load() > 0 }

// retries spreads the retries of refused requests over time. Each of them costs the member and its
// client the beginning of a large request.
type retries struct {
	mu   sync.Mutex
	last time.Time
}

// next returns how long the client of a refused request should wait.
func (r *retries) next(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	least := now.Add(rpcerr.OverloadDelay)
	if r.last = r.last.Add(retryInterval); r.last.Before(least) || r.last.After(now.Add(maxRetryDelay)) {
		r.last = least
	}
	return r.last.Sub(now)
}
