package datanode

import (
	"context"
	"errors"
	"slices"
	"time"
	"uuid"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/metasrv/metasrv"
	kit "github.com/metasrv/metasrv/client/datanode"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
	"github.com/metasrv/metasrv/examples/tsdb/routing"
	"github.com/metasrv/metasrv/examples/tsdb/store"
)

const (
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
	response *tsdbpb.WriteResponse
	err      error
	stages   writeStageTimes
}

// write queues w and waits until all in-sync replicas have stored it. If ctx is done first, the
// outcome is unknown.
func (g *region) write(ctx context.Context, w store.Write) (*tsdbpb.WriteResponse, error) {
	enqueuedAt := time.Now()
	p := &pendingWrite{callerDone: ctx.Done(), write: w, size: proto.Size(w.Rows), done: make(chan writeResult, 1)}
	if err := g.enqueue(p); err != nil {
		return nil, err
	}
	select {
	case o := <-p.done:
		o.stages.recordSpans(ctx, enqueuedAt)
		return o.response, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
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
	if err := g.service.tableLimiter.AdmitWrite(g.replica.Region(), p.size); err != nil {
		return err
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
			result := writeResult{err: err, stages: reached}
			if err == nil {
				refusal := out.Refusals[i]
				result.response = &tsdbpb.WriteResponse{
					RepeatedWrite:   refusal.IsZero() && out.Seqs[i] <= out.Previous.Seq,
					ConflictingRows: refusal.Conflicts, OversizedRows: refusal.Oversized, MixesPolicies: refusal.MixesPolicies,
				}
			}
			p.done <- result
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

// append stores writes. Duplicates get an empty record if the log ends before the previous epoch,
// for the reason that kit.Node.Write gives.
func (g *region) append(ctx context.Context, a kit.Append, writes []store.Write) (*store.AppendResult, error) {
	out, err := g.replica.Append(ctx, a.Epoch, writes, a.Replicated, a.Committed)
	if err != nil || len(out.Records) > 0 || out.Previous.Epoch+1 >= a.Epoch {
		return out, err
	}
	hasDuplicate := slices.ContainsFunc(out.Seqs, func(seq uint64) bool { return seq > 0 })
	if !hasDuplicate || !g.followersReadEmptyRecords() {
		return out, nil
	}
	id := uuid.New()
	empty, err := g.replica.Append(ctx, a.Epoch, []store.Write{{ID: id[:], Rows: &tsdbpb.RowBatch{}}}, a.Replicated, a.Committed)
	if err != nil {
		return nil, err
	}
	out.Records = empty.Records
	return out, nil
}

// followersReadEmptyRecords reports whether all followers have said that they accept such records.
func (g *region) followersReadEmptyRecords() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.senders {
		if !s.readsEmptyRecords.Load() {
			return false
		}
	}
	return true
}

// commitWriteGroup stores and replicates a group of writes. A nil error means that the writes may
// be acknowledged.
func (g *region) commitWriteGroup(ctx context.Context, group []*pendingWrite) (out *store.AppendResult, reached writeStageTimes, err error) {
	route, writes := g.ownRoute(), make([]store.Write, len(group))
	for i, p := range group {
		writes[i] = p.write
	}
	err = g.service.manager.Write(ctx, route, func(a kit.Append) (err error) {
		reached.storeStart = time.Now()
		out, err = g.append(ctx, a, writes)
		if reached.storeEnd = time.Now(); err == nil && a.Replicated && len(out.Records) > 0 {
			g.recentWrites.Store(out)
		}
		return err
	})
	reached.replicationEnd = time.Now()
	if err == nil {
		err = g.service.journal.recordAcks(reached.storeStart, g.replica, route.GetLeaderEpoch(), out.Seqs, writes)
	}
	if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrStaleEpoch) {
		err = invalidRouteError(g.replica.Region(), g.replica, "the replica on this datanode has stopped leading the region")
	}
	return out, reached, err
}
