package server

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// inboxRequests is the highest number of requests in an inbox. A node sends at most 20 in the
	// time of the slowest answer.
	inboxRequests = 32
	// inboxReplicas is how many replicas the requests in an inbox may list together. A request with
	// a longer list is there alone.
	inboxReplicas = 1024
)

// heartbeatInbox reads the requests of a stream ahead, while an earlier request is answered. So the
// session sees which requests have a newer one behind them, and needn't answer those. If it
// answered each one, a slow metasrv leader would fall ever further behind, and grant its leases too
// late.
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
}

func newHeartbeatInbox() *heartbeatInbox {
	return &heartbeatInbox{queue: make(chan received, inboxRequests), budget: semaphore.NewWeighted(inboxReplicas)}
}

// fill queues the results of recv, until ctx ends or recv fails. gRPC makes it fail at the latest
// when the handler returns.
func (in *heartbeatInbox) fill(ctx context.Context, recv func() (*metasrvpb.HeartbeatRequest, error)) {
	for {
		req, err := recv()
		if err == nil {
			in.waiting.Add(1)
		}
		if in.budget.Acquire(ctx, listedIn(req)) != nil {
			return
		}
		select {
		case in.queue <- received{req, err}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// taken must be called with each request from the queue.
func (in *heartbeatInbox) taken(req *metasrvpb.HeartbeatRequest) {
	in.waiting.Add(-1)
	in.budget.Release(listedIn(req))
}

// hasRequest reports whether a request has arrived that was not taken yet.
func (in *heartbeatInbox) hasRequest() bool { return in.waiting.Load() > 0 }

// listedIn returns the part of inboxReplicas that a request takes.
func listedIn(req *metasrvpb.HeartbeatRequest) int64 {
	return int64(min(len(req.GetRegionStats())+len(req.GetInstructionReplies())+len(req.GetInSyncChanges()), inboxReplicas))
}
