package callstream

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	statuspb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/internal/transfer"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// link has the open calls of one stream.
type link struct {
	calls *outbox
	// meter follows the stream. openBytes is the size of all open calls.
	meter     transfer.Meter
	openBytes atomic.Int64
	// overlapped is true if calls have overlapped, in the last message or since.
	overlapped atomic.Bool

	mu     sync.Mutex
	lastID uint64
	// waiting has a channel for each open call. It gets nil if the stream ends with err.
	waiting map[uint64]chan *datanodepb.Call
	err     error
}

func newLink() *link {
	l := &link{calls: newOutbox(), waiting: map[uint64]chan *datanodepb.Call{}}
	l.meter.Streams = true
	return l
}

// send sends all waiting calls at a time, until ctx is done.
func (l *link) send(ctx context.Context, stream grpc.ClientStream) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-l.calls.filled:
		}
		if l.overlapped.Swap(false) {
			l.calls.gather()
		}
		calls := l.calls.take()
		if len(calls) == 0 {
			continue
		}
		if len(calls) > 1 {
			l.overlapped.Store(true)
		}
		if err := stream.SendMsg(&datanodepb.Calls{Calls: calls}); err != nil {
			return err
		}
	}
}

// call returns the encoded response to an encoded request.
func (l *link) call(ctx context.Context, request []byte) ([]byte, error) {
	call, result := &datanodepb.Call{Message: request}, make(chan *datanodepb.Call, 1)
	if err := cmp.Or(status.FromContextError(ctx.Err()).Err(), l.register(call, result)); err != nil {
		l.deliver(call)
		return nil, err
	}
	if m := transfer.MeterOf(ctx); m != nil {
		m.Join(&l.meter, int(l.openBytes.Add(int64(len(request)))))
		defer l.openBytes.Add(-int64(len(request)))
		defer m.Leave()
	}
	l.calls.add(call)
	select {
	case response := <-result:
		return l.decode(response)
	case <-ctx.Done():
		l.calls.remove(call)
		l.deliver(call)
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

func (l *link) register(call *datanodepb.Call, result chan *datanodepb.Call) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	call.Id = l.lastID
	l.waiting[l.lastID] = result
	if len(l.waiting) > 1 {
		l.overlapped.Store(true)
	}
	return l.err
}

func (l *link) decode(response *datanodepb.Call) ([]byte, error) {
	if response == nil {
		return nil, l.err
	}
	if !response.GetFailed() {
		return response.GetMessage(), nil
	}
	failure := &statuspb.Status{}
	if proto.Unmarshal(response.GetMessage(), failure) != nil || failure.GetCode() == 0 {
		return nil, status.Error(codes.Unknown, "the call has failed, and its error can't be read")
	}
	return nil, status.ErrorProto(failure)
}

// deliver ends the calls with the ids of responses.
func (l *link) deliver(responses ...*datanodepb.Call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range responses {
		if result := l.waiting[r.GetId()]; result != nil {
			result <- r
			delete(l.waiting, r.GetId())
		}
	}
}

func (l *link) end(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
	for _, result := range l.waiting {
		result <- nil
	}
	clear(l.waiting)
}

// watch returns once the stream has been idle for an interval, or a call has taken that long.
func (l *link) watch(ctx context.Context, interval time.Duration) {
	for previous, healthy := uint64(0), true; healthy; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
		}
		l.mu.Lock()
		healthy = l.lastID > previous
		for id := range l.waiting {
			healthy = healthy && id > previous
		}
		previous = l.lastID
		l.mu.Unlock()
	}
}
