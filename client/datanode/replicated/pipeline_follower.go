package replicated

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// reorderTimeout is how long a batch waits for the earlier ones, which may take that long.
const reorderTimeout = sendTimeout

var errPipelineClosed = metasrv.ErrNotReady.With("the follower lacks the requests before this pipelined one")

func isPipelined(request *datanodepb.AppendRequest) bool {
	return request.GetRoute().GetFollowerIncarnation() != 0
}

// lastSequence returns the last entry of a request.
func lastSequence(request *datanodepb.AppendRequest) uint64 {
	return request.GetPreviousSequence() + uint64(len(request.GetEntries()))
}

// reorderBuffer has the pipelined requests that a follower has received and not finished. It is
// safe for concurrent use.
type reorderBuffer struct {
	mu sync.Mutex
	// epoch is from the last exclusive request. It is 0 if that request had no Ack.
	epoch    uint64
	requests []*datanodepb.AppendRequest
	// changed is closed when a request may be able to continue. It is nil while none waits.
	changed chan struct{}
}

// reset fails all requests in the buffer, and then admits those of epoch. Their leader has given
// them up. If it has gone back to an old disk, their entries must never join its new ones.
func (b *reorderBuffer) reset(epoch uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.epoch = epoch
	b.requests = nil
	b.notifyLocked()
}

// add puts a request into the buffer, unless it is from another epoch.
func (b *reorderBuffer) add(request *datanodepb.AppendRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if request.GetRoute().GetLeaderEpoch() == b.epoch {
		b.requests = append(b.requests, request)
	}
}

func (b *reorderBuffer) remove(request *datanodepb.AppendRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.requests, request); i >= 0 {
		b.requests = slices.Delete(b.requests, i, i+1)
	}
}

func (b *reorderBuffer) has(request *datanodepb.AppendRequest) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Contains(b.requests, request)
}

// nextChange returns a channel that the next reset or notify closes.
func (b *reorderBuffer) nextChange() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.changed == nil {
		b.changed = make(chan struct{})
	}
	return b.changed
}

// notify wakes the waiting requests.
func (b *reorderBuffer) notify() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.notifyLocked()
}

func (b *reorderBuffer) notifyLocked() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// coalesce returns the entries of first, and those of the requests that directly follow it, up to
// batchBytes. So a follower with a slow disk needs one sync for all that has arrived meanwhile.
func (b *reorderBuffer) coalesce(first *datanodepb.AppendRequest) []*datanodepb.Entry {
	b.mu.Lock()
	defer b.mu.Unlock()
	entries := slices.Clip(first.GetEntries())
	isNext := func(other *datanodepb.AppendRequest) bool {
		sameProcess := other.GetRoute().GetFollowerIncarnation() == first.GetRoute().GetFollowerIncarnation()
		return sameProcess && len(other.GetEntries()) > 0 && other.GetPreviousSequence() == first.GetPreviousSequence()+uint64(len(entries))
	}
	for size := sizeOf(entries); size < batchBytes; {
		i := slices.IndexFunc(b.requests, isNext)
		if i < 0 {
			break
		}
		entries = append(entries, b.requests[i].GetEntries()...)
		size += sizeOf(b.requests[i].GetEntries())
	}
	return entries
}

func sizeOf(entries []*datanodepb.Entry) (bytes int) {
	for _, e := range entries {
		bytes += sharedlog.EntrySize(e)
	}
	return bytes
}

// followBatch follows a pipelined request after the earlier ones. It doesn't wait for room in the
// log, because only a later request can bring the commit that frees some.
func (s *service) followBatch(ctx context.Context, request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	r, err := s.node.Lookup(request.GetRoute())
	if err != nil {
		return nil, err
	}
	r.reorder.add(request)
	defer r.reorder.remove(request)
	if err := r.awaitEarlierBatches(ctx, request); err != nil {
		return nil, err
	}
	return s.follow(ctx, request)
}

// awaitEarlierBatches returns nil once the log reaches request, or request has left the buffer.
func (r *replica) awaitEarlierBatches(ctx context.Context, request *datanodepb.AppendRequest) error {
	if r.LogEnd().Seq >= request.GetPreviousSequence() {
		return nil
	}
	timeout := time.After(reorderTimeout)
	for {
		changed := r.reorder.nextChange()
		if r.LogEnd().Seq >= request.GetPreviousSequence() || !r.reorder.has(request) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		case <-r.ctx.Done():
			return context.Cause(r.ctx)
		case <-r.s.stopped.Done():
			return errPipelineClosed
		case <-timeout:
			return errPipelineClosed
		}
	}
}

// receiveInOrder is receive for both kinds of requests. It runs within Node.Follow.
func (r *replica) receiveInOrder(request *datanodepb.AppendRequest) (*datanodepb.AppendResponse, error) {
	entries := request.GetEntries()
	if !isPipelined(request) {
		resp, err := r.receive(request, entries)
		var epoch uint64
		if err == nil && resp.GetAck() != nil {
			epoch = request.GetRoute().GetLeaderEpoch()
		}
		r.reorder.reset(epoch)
		return resp, err
	}
	if !r.reorder.has(request) {
		return nil, errPipelineClosed
	}
	if lastSequence(request) > r.LogEnd().Seq { // so Follow has checked the disk for new entries
		entries = r.reorder.coalesce(request)
	}
	defer r.reorder.notify()
	return r.receive(request, entries)
}
