package client

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// copyChunkDuration is the target time for sending one chunk of replica data at the rate limit.
	copyChunkDuration = 100 * time.Millisecond
	// minCopyChunkBytes is the minimum chunk size in bytes.
	minCopyChunkBytes = 1 << 10
	// defaultCopies applies until metasrv names a number.
	defaultCopies = 2
)

// CopyLimiter limits the rate at which a node copies data to new replicas. metasrv sets the limit,
// which all of the node's transfers share. Don't use it for client writes, regular replication or
// the log of a follower that catches up. It is safe for concurrent use. A nil or zero CopyLimiter
// has no limit.
//
//	part := next(limiter.PartSize(1 << 20))
//	if err := limiter.Wait(ctx, len(part)); err != nil { … }
//	send(part)
type CopyLimiter struct {
	mu     sync.Mutex
	limit  uint64
	copies atomic.Uint32
	// nextSend is the earliest time at which more bytes may be sent.
	nextSend time.Time
}

// CopyLimiter returns the node's rate limiter for replica copies. Heartbeat responses set its
// limit.
func (t *HeartbeatTask) CopyLimiter() *CopyLimiter { return &t.copyLimiter }

// SetLimit sets the limit in bytes per second. 0 means no limit. It also applies to calls of Wait
// in progress.
func (l *CopyLimiter) SetLimit(bytesPerSecond uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.limit = bytesPerSecond
}

// Limit returns the limit in bytes per second, or 0 if there is none.
func (l *CopyLimiter) Limit() uint64 {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.limit
}

// Copies returns the number of snapshots that the node may send and receive at once.
func (l *CopyLimiter) Copies() int {
	if l == nil {
		return defaultCopies
	}
	return int(cmp.Or(l.copies.Load(), defaultCopies))
}

// PartSize returns how many bytes to send in the next chunk, at most maxSize. A lower rate limit
// gives smaller chunks, so that the copy makes steady progress.
func (l *CopyLimiter) PartSize(maxSize int) int {
	limit := l.Limit()
	if limit == 0 {
		return maxSize
	}
	return int(min(float64(maxSize), max(float64(limit)*copyChunkDuration.Seconds(), minCopyChunkBytes)))
}

// Wait blocks until the rate limit allows sending the given number of bytes, or returns ctx's
// error. Call it before starting the request's timeout, so that the wait doesn't count against it.
func (l *CopyLimiter) Wait(ctx context.Context, bytes int) error {
	for bytes > 0 && l.Limit() > 0 {
		part := l.PartSize(bytes)
		if !sleepContext(ctx, l.reserve(part)) {
			<-ctx.Done() // sleepContext returns early if the deadline is near
			break
		}
		bytes -= part
	}
	return ctx.Err()
}

// reserve charges bytes to the rate limit and returns how long the sender must wait.
func (l *CopyLimiter) reserve(bytes int) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.limit == 0 {
		return 0
	}
	now := time.Now()
	if earliest := now.Add(-copyChunkDuration); l.nextSend.Before(earliest) {
		l.nextSend = earliest // credit at most one chunk's worth of idle time
	}
	l.nextSend = l.nextSend.Add(time.Duration(float64(bytes) / float64(l.limit) * float64(time.Second)))
	return max(0, l.nextSend.Sub(now))
}
