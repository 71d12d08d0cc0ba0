package nodes

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// maxInboxRequests is the maximum number of queued requests. A node sends at most 20 per
	// heartbeat interval.
	maxInboxRequests = 32
	// maxInboxBytes limits the total encoded size of the queued requests. A request that finds the
	// queue empty is not counted, and an oversized request counts as maxInboxBytes.
	maxInboxBytes = 128 << 10
)

// heartbeatInbox is a read-ahead queue for a heartbeat stream. It lets the session skip a heartbeat
// if a newer one has already arrived. Otherwise a slow leader would build up a backlog and grant
// leases too late.
type heartbeatInbox struct {
	queue  chan recvResult
	budget *semaphore.Weighted
	// waiting counts the requests that were received but not yet dequeued.
	waiting atomic.Int32
}

// recvResult is the result of one Recv on a heartbeat stream: a request or an error.
type recvResult struct {
	request *metasrvpb.HeartbeatRequest
	err     error
	// size is the number of bytes charged to the inbox's budget.
	size int64
}

func newHeartbeatInbox() *heartbeatInbox {
	return &heartbeatInbox{queue: make(chan recvResult, maxInboxRequests), budget: semaphore.NewWeighted(maxInboxBytes)}
}

// receiveLoop enqueues the results of recv until ctx is done or recv fails. It can't leak, because
// gRPC fails recv once the handler returns.
func (in *heartbeatInbox) receiveLoop(ctx context.Context, recv func() (*metasrvpb.HeartbeatRequest, error)) {
	for {
		req, err := recv()
		if err == nil {
			in.waiting.Add(1)
		}
		var size int64
		if len(in.queue) > 0 { // skip the costly size computation if there is no backlog
			size = int64(min(proto.Size(req), maxInboxBytes))
		}
		if in.budget.Acquire(ctx, size) != nil {
			return
		}
		select {
		case in.queue <- recvResult{req, err, size}:
		case <-ctx.Done():
			return
		}
		if err != nil {
			return
		}
	}
}

// release returns the bytes charged for r to the inbox's budget. It must be called for every
// dequeued request.
func (in *heartbeatInbox) release(r recvResult) {
	in.waiting.Add(-1)
	in.budget.Release(r.size)
}

// hasRequest reports whether a received request is waiting to be dequeued.
func (in *heartbeatInbox) hasRequest() bool { return in.waiting.Load() > 0 }
