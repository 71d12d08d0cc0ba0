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

// LargeReadTimeout limits how long an unread large response holds Budget.LargeSlot. It only affects
// clients that stop reading. The slot is released earlier when gRPC frees the response or the
// connection closes.
const LargeReadTimeout = 30 * time.Second

// maxWaitingLargeBytes bounds the memory of the responses queued for Budget.LargeSlot. Each has
// already buffered defaultLargeBytes.
const maxWaitingLargeBytes = 256 << 20

// acquireLargeSlot waits for b.LargeSlot. It returns ErrOverloaded if the wait queue is full.
func (b *Budget) acquireLargeSlot(ctx context.Context) error {
	err := b.LargeSlot.Acquire(ctx, 1)
	if errors.Is(err, semaphore.ErrBusy) {
		return metasrv.ErrOverloaded.With("%d others wait for a large response: ask for smaller pages, or later", b.LargeSlot.Limits().MaxWaiting-1)
	}
	return err
}

// holdSlotUntilSent schedules the release of b.LargeSlot for when encoded is sent, its connection
// closes, or LargeReadTimeout expires.
func (b *Budget) holdSlotUntilSent(call context.Context, encoded []byte) {
	b.releaseWhenSent(call, encoded, LargeReadTimeout, func() { b.LargeSlot.Release(1) })
}

// releaseWhenSent calls release once encoded is sent, its connection closes, or timeout expires. On
// a timeout, the response moves to b.Slow.
//
// A response that never reaches gRPC is untracked by a GC cleanup. Therefore no closure here may
// reference encoded.
func (b *Budget) releaseWhenSent(call context.Context, encoded []byte, timeout time.Duration, release func()) {
	release = sync.OnceFunc(release)
	key := weak.Make(&encoded[0])
	sending := &slowResponse{bytes: len(encoded), conn: b.conns.ConnOf(call)}
	done := sync.OnceFunc(func() {
		b.unsent.Delete(key)
		release()
		b.Slow.markDone(sending)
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
		b.Slow.markDone(sending) // the timer calls release
	})
}

// ReleaseUnsent releases the budget held by resp, which will not be sent. It does nothing if resp
// holds no budget.
func (b *Budget) ReleaseUnsent(resp proto.Message) {
	encoded := resp.ProtoReflect().GetUnknown()
	if len(encoded) == 0 {
		return
	}
	if done, tracked := b.unsent.Load(weak.Make(&encoded[0])); tracked {
		done.(func())()
	}
}

// trackedBuffer wraps encoded in a gRPC buffer that releases the response's budget when gRPC frees
// it.
func (b *Budget) trackedBuffer(encoded []byte) mem.Buffer {
	if b == nil {
		return mem.SliceBuffer(encoded)
	}
	sent, tracked := b.unsent.Load(weak.Make(&encoded[0]))
	if !tracked {
		return mem.SliceBuffer(encoded)
	}
	return mem.NewBuffer(&encoded, notifyOnFreePool{sent.(func())})
}

// notifyOnFreePool is a mem.BufferPool that pools nothing, but calls done when gRPC frees the
// buffer.
type notifyOnFreePool struct{ done func() }

// Get implements mem.BufferPool.
func (notifyOnFreePool) Get(length int) *[]byte { b := make([]byte, length); return &b }

// Put implements mem.BufferPool.
func (p notifyOnFreePool) Put(*[]byte) { p.done() }
