package replicated

import (
	"context"
	"slices"
	"sync"

	"github.com/metasrv/metasrv/client/datanode"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// queuedWrite is a request that waits for the log.
type queuedWrite struct {
	*datanodepb.WriteRequest
	// ctx ends when nobody waits for the result.
	ctx context.Context
	// done gets the result. It must not wait.
	done func(result []byte, err error)
	// size is the size of its entry in bytes.
	size int
	// s counts the write until it is done. It is nil on shared storage.
	s *service
}

// memory estimates the bytes that the write takes. Its request is kept encoded and decoded.
func (w *queuedWrite) memory() int64 {
	const fixedBytes = 1 << 10
	return int64(2*w.size + fixedBytes)
}

// finish ends a write that has left its queue.
func (w *queuedWrite) finish(result []byte, err error) {
	if w.s != nil {
		w.s.pacer.RemoveWrite()
		w.s.writeBytes.Add(-w.memory())
	}
	w.done(result, err)
}

// awaitWrite passes a write to enqueue, and waits for its result.
func awaitWrite(ctx context.Context, request *datanodepb.WriteRequest, enqueue func(*queuedWrite) error) ([]byte, error) {
	var result []byte
	ended := make(chan error, 1)
	done := func(r []byte, err error) {
		result = r
		ended <- err
	}
	if err := enqueue(&queuedWrite{WriteRequest: request, ctx: ctx, done: done}); err != nil {
		return nil, err
	}
	select {
	case err := <-ended:
		return result, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// writeQueue has the waiting writes of a region. The goroutine that has the turn runs a group of
// them as one write of the Node, so they share its checks, its sync and its messages.
type writeQueue struct {
	mu      sync.Mutex
	waiting []*queuedWrite
	hasTurn bool
}

// add queues a write, and reports whether the caller has got the turn.
func (q *writeQueue) add(w *queuedWrite) (gotTurn bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, w)
	gotTurn = !q.hasTurn
	q.hasTurn = true
	return gotTurn
}

// endTurn ends the caller's turn, and reports whether the caller has got the next one.
func (q *writeQueue) endTurn() (gotTurn bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.hasTurn = len(q.waiting) > 0
	return q.hasTurn
}

func (q *writeQueue) isEmpty() bool { return q.firstRoute() == nil }

// bytes returns the size of the keys and values of the waiting writes, and one more byte for each.
func (q *writeQueue) bytes() (total int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, w := range q.waiting {
		total += 1 + len(w.GetKey()) + len(w.GetValue())
	}
	return total
}

// firstRoute returns the route of the oldest write, or nil.
func (q *writeQueue) firstRoute() *datanode.Route {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.waiting) == 0 {
		return nil
	}
	return q.waiting[0].GetRoute()
}

// take removes and returns the first writes that match, up to batchBytes. It ends the writes whose
// callers have gone.
func (q *writeQueue) take(matches func(*queuedWrite) bool) []*queuedWrite {
	q.mu.Lock()
	defer q.mu.Unlock()
	group := make([]*queuedWrite, 0, min(len(q.waiting), maxBatchWrites))
	size := 0
	q.waiting = slices.DeleteFunc(q.waiting, func(w *queuedWrite) bool {
		if err := w.ctx.Err(); err != nil {
			w.finish(nil, err)
			return true
		}
		if size >= batchBytes || !matches(w) {
			return false
		}
		group = append(group, w)
		size += len(w.GetKey()) + len(w.GetValue())
		return true
	})
	return group
}

// endCanceled ends the writes whose callers have gone. That empties the queue behind a group that
// hangs.
func (q *writeQueue) endCanceled() {
	q.take(func(*queuedWrite) bool { return false })
}
