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

// LargeResponseReadTimeout limits how long an unread large response holds MemoryBudget.LargeSlot.
// It only affects clients that stop reading. The slot is released earlier when gRPC frees the
// response or the connection closes.
const LargeResponseReadTimeout = 30 * time.Second

// maxQueuedLargeResponseBytes bounds the memory of the responses queued for MemoryBudget.LargeSlot.
// Each queued response already occupies defaultLargeResponseBytes.
const maxQueuedLargeResponseBytes = 256 << 20

// acquireLargeResponseSlot waits for b.LargeSlot. It returns ErrOverloaded if the wait queue is
// full.
func (b *MemoryBudget) acquireLargeResponseSlot(ctx context.Context) error {
	err := b.LargeSlot.Acquire(ctx, 1)
	if errors.Is(err, semaphore.ErrBusy) {
		return metasrv.ErrOverloaded.With("%d others wait for a large response: ask for smaller pages, or later", b.LargeSlot.Limits().MaxWaiting-1)
	}
	return err
}

// holdSlotUntilSent keeps b.LargeSlot acquired until the encoded response is sent, its connection
// closes, or LargeResponseReadTimeout expires. It doesn't block.
func (b *MemoryBudget) holdSlotUntilSent(call context.Context, encoded []byte) {
	b.releaseWhenSent(call, encoded, LargeResponseReadTimeout, func() { b.LargeSlot.Release(1) })
}

// releaseWhenSent calls release once the encoded response is sent, its connection closes, or
// timeout expires. On a timeout, the response moves to b.Slow.
//
// If the response never reaches gRPC, its tracking ends when its buffer is garbage collected. The
// closures here must not reference the buffer, or it would never be collected.
func (b *MemoryBudget) releaseWhenSent(call context.Context, encoded []byte, timeout time.Duration, release func()) {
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
func (b *MemoryBudget) ReleaseUnsent(resp proto.Message) {
	encoded := resp.ProtoReflect().GetUnknown()
	if len(encoded) == 0 {
		return
	}
	if done, tracked := b.unsent.Load(weak.Make(&encoded[0])); tracked {
		done.(func())()
	}
}

// trackedBuffer wraps an encoded response in a gRPC buffer. When gRPC frees that buffer, the
// response's memory budget is released.
func (b *MemoryBudget) trackedBuffer(encoded []byte) mem.Buffer {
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
