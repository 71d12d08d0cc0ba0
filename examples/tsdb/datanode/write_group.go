package datanode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

const (
	// replicationTimeout is how long a write group waits for the followers, not counting
	// followerGracePeriod. It is shorter than the frontend's timeout, so that the frontend still
	// receives the error identifying the slow follower.
	replicationTimeout = 4 * time.Second
	// followerSlowdownFactor is how many times slower than the leader a follower may be at storing
	// a write group.
	followerSlowdownFactor = 3
	// maxFollowerGracePeriod caps the extra time that a follower gets for a slow write group. A
	// follower that needs longer is removed from the in-sync set until it catches up.
	maxFollowerGracePeriod = 10 * time.Second
	// maxQueueTime is the maximum estimated delay in a region's write queue. Excess writes are
	// rejected immediately, because their callers would only time out and retry.
	maxQueueTime = 2 * time.Second
	// overloadRetryDelay is the retry delay suggested in an OVERLOADED error.
	overloadRetryDelay = targetBatchTime
)

// pendingWrite is a write whose caller waits for its outcome.
type pendingWrite struct {
	// callerDone is closed when the caller stops waiting.
	callerDone <-chan struct{}
	write      store.Write
	size       int
	done       chan writeResult
}

type writeResult struct {
	repeated bool
	err      error
	stages   writeStageTimes
}

// write queues w and waits until all in-sync replicas have stored it. If ctx is done first, the
// outcome is unknown.
func (g *region) write(ctx context.Context, w store.Write) (repeated bool, err error) {
	// Check the lease early, so that a node without a lease refuses writes cheaply.
	if _, _, err := g.beginWrite(); err != nil {
		return false, err
	}
	enqueuedAt := time.Now()
	p := &pendingWrite{callerDone: ctx.Done(), write: w, size: proto.Size(w.Rows), done: make(chan writeResult, 1)}
	if err := g.enqueue(p); err != nil {
		return false, err
	}
	select {
	case o := <-p.done:
		o.stages.recordSpans(ctx, enqueuedAt)
		return o.repeated, o.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func (g *region) enqueue(p *pendingWrite) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.queuedBytes > g.sizer.queueLimit() {
		g.dropAbandonedWrites()
	}
	if g.queuedBytes > g.sizer.queueLimit() {
		return errOverloaded(g.replica.Region())
	}
	if !g.running {
		if !g.service.spawn(g.drainWriteQueue) {
			return status.Error(codes.Unavailable, "the datanode is stopping")
		}
		g.running = true
	}
	g.queue, g.queuedBytes = append(g.queue, p), g.queuedBytes+p.size
	return nil
}

func errOverloaded(region metasrv.RegionID) error {
	s := status.Newf(codes.ResourceExhausted, "region %s gets more writes than it can store: write less, or to more regions", region)
	with, err := s.WithDetails(&errdetails.ErrorInfo{Reason: "OVERLOADED", Domain: routing.Domain},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(overloadRetryDelay)})
	if err != nil {
		return s.Err()
	}
	return with.Err()
}

// spawn runs fn in a goroutine that Close waits for. It returns false if the service is closed.
func (s *Service) spawn(fn func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.wg.Go(fn)
	}
	return !s.closed
}

// drainWriteQueue commits the queued writes in groups until the queue is empty.
func (g *region) drainWriteQueue() {
	for {
		group := g.dequeueWriteGroup()
		if len(group) == 0 {
			return
		}
		ctx, began := g.service.ctx, time.Now()
		out, reached, err := g.commitWriteGroup(ctx, group)
		if err != nil && ctx.Err() != nil && status.Code(err) == codes.Unknown {
			err = statusErrorWithReason(status.Newf(codes.Unavailable, "region %s: %v", g.replica.Region(), err), "WRITE_INTERRUPTED")
		}
		// Exclude fast failures from the throughput estimate, because they don't reflect the
		// storage speed.
		if took := time.Since(began); err == nil || took >= targetBatchTime {
			g.recordGroupDuration(group, took)
		}
		for i, p := range group {
			p.done <- writeResult{repeated: err == nil && out.Seqs[i] <= out.Previous.Seq, err: err, stages: reached}
		}
	}
}

// isAbandoned reports whether the caller has stopped waiting.
func (p *pendingWrite) isAbandoned() bool {
	select {
	case <-p.callerDone:
		return true
	default:
		return false
	}
}

// recordGroupDuration feeds the size and duration of a write group into the adaptive batch sizing.
func (g *region) recordGroupDuration(group []*pendingWrite, took time.Duration) {
	bytes := 0
	for _, p := range group {
		bytes += p.size
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sizer.observe(bytes, took)
}

// dropAbandonedWrites dequeues the writes whose callers have stopped waiting. Otherwise retries
// would pile up while a follower stalls. The caller must hold g.mu.
func (g *region) dropAbandonedWrites() {
	g.queue = slices.DeleteFunc(g.queue, (*pendingWrite).isAbandoned)
	g.queuedBytes = 0
	for _, p := range g.queue {
		g.queuedBytes += p.size
	}
}

// dequeueWriteGroup dequeues the next group of writes. If the queue is empty, it returns no writes
// and clears g.running.
func (g *region) dequeueWriteGroup() []*pendingWrite {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.dropAbandonedWrites()
	n, size := 0, 0
	for n < len(g.queue) && (n == 0 || size+g.queue[n].size <= g.sizer.size()) {
		size += g.queue[n].size
		n++
	}
	group := g.queue[:n:n]
	g.queue, g.queuedBytes = g.queue[n:], g.queuedBytes-size
	g.running = n > 0
	return group
}

// beginWrite checks that the replica may accept a write, and returns its leadership and lease.
func (g *region) beginWrite() (*leadership, client.Write, error) {
	l := g.leadership()
	if l == nil {
		return nil, client.Write{}, invalidRouteError(g.replica.Region(), g.replica, "the replica on this datanode is no region leader")
	}
	if err := g.service.store.LastDiskError(); err != nil {
		return nil, client.Write{}, fmt.Errorf("region %s: %w", g.replica.Region(), err)
	}
	w, err := g.service.keeper.BeginWrite(g.replica.Region())
	switch {
	case errors.Is(err, metasrv.ErrNotRegionLeader):
		return nil, w, errLeadershipLost(g)
	case err != nil:
		return nil, w, err
	case w.Epoch() != l.epoch:
		return nil, w, metasrv.ErrNoLease.With("region %s is being handed over", g.replica.Region())
	}
	return l, w, nil
}

// commitWriteGroup stores and replicates a group of writes. A nil error means that the writes may
// be acknowledged: all in-sync replicas have stored them, and the lease is still valid.
//
// It first waits for earlier writes to replicate, so that at most one group is ever unreplicated.
// The group is stored locally before it is sent. Otherwise a leader that crashed in between could
// reuse sequence numbers that followers already store.
func (g *region) commitWriteGroup(ctx context.Context, group []*pendingWrite) (_ *store.AppendResult, reached writeStageTimes, _ error) {
	l, lease, err := g.beginWrite()
	if err != nil {
		return nil, reached, err
	}
	if err := l.awaitFollowerLogPositions(ctx, replicationTimeout); err != nil {
		return nil, reached, err
	}
	if err := l.awaitCommitted(ctx, g.replica.State().StoredSeq, replicationTimeout); err != nil {
		return nil, reached, err
	}
	writes := make([]store.Write, len(group))
	for i, p := range group {
		writes[i] = p.write
	}
	reached.storeStart = time.Now()
	out, err := g.replica.Append(ctx, lease.Epoch(), writes, l.mustRetainLog(), l.committedSeq())
	reached.storeEnd = time.Now()
	switch {
	case errors.Is(err, store.ErrNotFound):
		return nil, reached, invalidRouteError(g.replica.Region(), nil, "the replica is not on this datanode")
	case errors.Is(err, store.ErrStaleEpoch):
		return nil, reached, errLeadershipLost(g)
	case err != nil:
		return nil, reached, err
	}
	took := reached.storeEnd.Sub(reached.storeStart)
	last := l.publishStoredWrites(out, took)
	err = l.awaitCommitted(ctx, last, replicationTimeout+followerGracePeriod(took))
	reached.replicationEnd = time.Now()
	if err != nil {
		return nil, reached, err
	}
	if err := g.endWrite(lease, out.Seqs, writes); err != nil {
		return nil, reached, err
	}
	return out, reached, nil
}

// followerGracePeriod returns the extra time allowed for a follower to store a write group, given
// how long the leader took.
func followerGracePeriod(took time.Duration) time.Duration {
	return min(followerSlowdownFactor*took, maxFollowerGracePeriod)
}

// endWrite verifies that the lease is still valid, and records the acknowledgements in the journal.
func (g *region) endWrite(lease client.Write, seqs []uint64, writes []store.Write) error {
	g.mu.Lock() // keeps the journal entries in epoch order
	defer g.mu.Unlock()
	at := time.Now()
	if err := lease.End(); err != nil && !isFenceDisabled("lease") {
		return err
	}
	return g.service.journal.recordAcks(at, g.replica, lease.Epoch(), seqs, writes)
}
