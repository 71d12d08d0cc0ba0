package nodes

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// inboxRequests is the highest number of requests in an inbox. A node sends at most 20 in an
	// interval.
	inboxRequests = 32
	// inboxBytes is the highest encoded size of all requests behind the first one in an inbox. A
	// larger request counts as this size.
	inboxBytes = 128 << 10
)

// heartbeatInbox reads the requests of a stream ahead, while an earlier request is served. So the
// session sees which requests have a newer one behind them, and skips them. If it served
// each one, a slow metasrv leader would fall ever further behind, and grant its leases too late.
type heartbeatInbox struct {
	queue  chan received
	budget *semaphore.Weighted
	// waiting counts the requests that have arrived, but were not taken yet.
	waiting atomic.Int32
}

// received is a request of a stream, or the error that ended the stream.
type received struct {
	request *metasrvpb.HeartbeatRequest
	err     error
	// size is the part of inboxBytes that the request takes.
	size int64
}

func newHeartbeatInbox() *heartbeatInbox {
	return &heartbeatInbox{queue: make(chan received, inboxRequests), budget: semaphore.NewWeighted(inboxBytes)}
}

// fill queues the results of recv, until ctx ends or recv fails. gRPC makes it fail at the latest
// when the handler returns.
func (in *heartbeatInbox) fill(ctx context.Context, recv func() (*metasrvpb.HeartbeatRequest, error)) {
	for {
		req, err := recv()
		if err == nil {
			in.waiting.Add(1)
		}
		var size int64
		if len(in.queue) > 0 { // without a backlog, measuring would only cost time
			size = int64(min(proto.Size(req), inboxBytes))
		}
		if in.budget.Acquire(ctx, size) != nil {
			return
		}
		select {
		case in.queue <- received{req, err, size}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// release must be called with each request from the queue.
func (in *heartbeatInbox) release(r received) {
	in.waiting.Add(-1)
	in.budget.Release(r.size)
}

// hasRequest reports whether a request has arrived that was not taken yet.
func (in *heartbeatInbox) hasRequest() bool { return in.waiting.Load() > 0 }
