package respond

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
	"weak"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/semaphore"
)

// LargeReadTimeout limits how long a large response keeps the slot while it is sent. gRPC reports
// that a response was sent or given up, but not that its connection has ended. Conns reports the
// end of the connection, which releases the slot at once. The time limit is for clients that don't
// read.
const LargeReadTimeout = 30 * time.Second

// maxWaitingLargeBytes is the size in bytes of the large responses that may wait for the slot. Each
// of them has its first defaultLargeBytes bytes in memory.
const maxWaitingLargeBytes = 256 << 20

// acquireSlot waits for the slot of a large response. It returns ErrOverloaded if too many others
// wait.
func (b *Budget) acquireSlot(ctx context.Context) error {
	err := b.LargeSlot.Acquire(ctx, 1)
	if errors.Is(err, semaphore.ErrBusy) {
		return metasrv.ErrOverloaded.With("%d others wait for a large response: ask for smaller pages, or later", b.LargeSlot.Limits().MaxWaiting-1)
	}
	return err
}

// holdSlot keeps the slot for an encoded response until it is sent, its connection ends, or
// LargeReadTimeout has passed.
func (b *Budget) holdSlot(call context.Context, encoded []byte) {
	b.track(call, encoded, LargeReadTimeout, func() { b.LargeSlot.Release(1) })
}

// track calls release when an encoded response is sent, when its connection ends, or after timeout.
// A response that takes longer than timeout is added to b.Slow.
//
// A response that is never given to gRPC is forgotten when the garbage collector frees it. So
// nothing here may refer to encoded.
func (b *Budget) track(call context.Context, encoded []byte, timeout time.Duration, release func()) {
	release = sync.OnceFunc(release)
	key := weak.Make(&encoded[0])
	sending := &slowResponse{bytes: len(encoded), conn: b.conns.ConnOf(call)}
	done := sync.OnceFunc(func() {
		b.unsent.Delete(key)
		release()
		b.Slow.end(sending)
	})
	timer := time.AfterFunc(timeout, func() {
		if sending.conn == nil { // the caller is in this process
			done()
			return
		}
		release()
		b.Slow.add(sending)
	})
	var stopWatching func() bool
	b.unsent.Store(key, func() {
		timer.Stop()
		stopWatching()
		done()
	})
	stopWatching = b.conns.OnClose(call, done)
	runtime.AddCleanup(&encoded[0], func(forget func()) { forget() }, func() {
		stopWatching()
		b.unsent.Delete(key)
		b.Slow.end(sending) // the timer calls release
	})
}

// Drop releases the slot or the memory of a response that is not sent. It does nothing if the
// response has neither.
func (b *Budget) Drop(resp proto.Message) {
	encoded := resp.ProtoReflect().GetUnknown()
	if len(encoded) == 0 {
		return
	}
	if done, tracked := b.unsent.Load(weak.Make(&encoded[0])); tracked {
		done.(func())()
	}
}

// buffer returns an encoded response as a buffer for gRPC. When gRPC frees the buffer, the slot or
// the memory of the response is released.
func (b *Budget) buffer(encoded []byte) mem.Buffer {
	if b == nil {
		return mem.SliceBuffer(encoded)
	}
	sent, tracked := b.unsent.Load(weak.Make(&encoded[0]))
	if !tracked {
		return mem.SliceBuffer(encoded)
	}
	return mem.NewBuffer(&encoded, sentPool{sent.(func())})
}

// sentPool calls done when gRPC frees a buffer.
type sentPool struct{ done func() }

// Get implements mem.BufferPool.
func (sentPool) Get(length int) *[]byte { b := make([]byte, length); return &b }

// Put implements mem.BufferPool.
func (p sentPool) Put(*[]byte) { p.done() }
