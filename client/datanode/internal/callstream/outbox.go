package callstream

import (
	"runtime"
	"slices"
	"sync"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// outbox has the calls that wait for the sender of a stream. It is safe for concurrent use.
type outbox struct {
	// filled has a value if calls may be waiting.
	filled chan struct{}

	mu    sync.Mutex
	calls []*datanodepb.Call
}

func newOutbox() *outbox { return &outbox{filled: make(chan struct{}, 1)} }

// add queues a call, and never waits.
func (o *outbox) add(call *datanodepb.Call) {
	o.mu.Lock()
	o.calls = append(o.calls, call)
	isFirst := len(o.calls) == 1
	o.mu.Unlock()
	if isFirst {
		signal(o.filled)
	}
}

// remove takes a call back, unless it has been sent.
func (o *outbox) remove(call *datanodepb.Call) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if i := slices.Index(o.calls, call); i >= 0 {
		o.calls = slices.Delete(o.calls, i, i+1)
	}
}

func (o *outbox) len() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.calls)
}

// gather lets other goroutines add their calls, because a sync or a response has usually woken
// several. It wakes another thread, so a lone call is faster without it.
func (o *outbox) gather() {
	for waiting := 0; waiting < o.len() && o.len() < maxCalls; {
		waiting = o.len()
		runtime.Gosched()
	}
}

// take removes the calls for one message.
func (o *outbox) take() []*datanodepb.Call {
	o.mu.Lock()
	defer o.mu.Unlock()
	n := 0
	for bytes := 0; n < min(len(o.calls), maxCalls); n++ {
		bytes += len(o.calls[n].GetMessage())
		if bytes > maxMessageBytes && n > 0 {
			break
		}
	}
	batch := o.calls[:n:n]
	o.calls = append(make([]*datanodepb.Call, 0, len(o.calls)), o.calls[n:]...)
	if len(o.calls) > 0 {
		signal(o.filled)
	}
	return batch
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
