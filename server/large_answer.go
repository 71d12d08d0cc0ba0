package server

import (
	"context"
	"runtime"
	"sync"
	"time"
	"weak"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
)

// sendingTime limits how long a large response keeps the turn while it is sent. gRPC reports that a
// response was sent or given up, but not that its connection has ended. callers reports the end of
// the connection, which releases the turn at once. The time limit is for clients that don't read.
const sendingTime = 30 * time.Second

// waitingBytes is the size in bytes of the large responses that may wait for the turn. Each of them
// has its first largeAnswer bytes in memory.
const waitingBytes = 256 << 20

// await waits for the turn of a large response. It returns ErrOverloaded if too many others wait.
func (a *answers) await(ctx context.Context) error {
	if a.waiting.Add(1) > a.mostWaiting+1 { // the holder of the next turn counts too
		a.waiting.Add(-1)
		return metasrv.ErrOverloaded.With("%d others wait for a large answer: ask for smaller pages, or later", a.mostWaiting)
	}
	defer a.waiting.Add(-1)
	select {
	case a.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// hold keeps the turn for an encoded response until it is sent, its connection ends, or sendingTime
// has passed.
func (a *answers) hold(call context.Context, encoded []byte) {
	a.track(call, encoded, sendingTime, func() { <-a.turn })
}

// track calls release when an encoded response is sent, when its connection ends, or after
// patience. A response that takes longer than patience is late.
//
// A response that is never given to gRPC is forgotten when the garbage collector frees it. So
// nothing here may refer to encoded.
func (a *answers) track(call context.Context, encoded []byte, patience time.Duration, release func()) {
	release = sync.OnceFunc(release)
	key := weak.Make(&encoded[0])
	sending := &lateAnswer{bytes: len(encoded), conn: a.callers.ConnOf(call)}
	done := sync.OnceFunc(func() {
		a.made.Delete(key)
		release()
		a.late.end(sending)
	})
	timer := time.AfterFunc(patience, func() {
		if sending.conn == nil { // the caller is in this process
			done()
			return
		}
		release()
		a.late.add(sending)
	})
	var stay func() bool
	a.made.Store(key, func() {
		timer.Stop()
		stay()
		done()
	})
	stay = a.callers.OnClose(call, done)
	runtime.AddCleanup(&encoded[0], func(forget func()) { forget() }, func() {
		stay()
		a.made.Delete(key)
		a.late.end(sending) // the timer calls release
	})
}

// drop releases the turn or the room of a response that is not sent. It does nothing if the
// response has neither.
func (a *answers) drop(resp proto.Message) {
	encoded := resp.ProtoReflect().GetUnknown()
	if len(encoded) == 0 {
		return
	}
	if done, tracked := a.made.Load(weak.Make(&encoded[0])); tracked {
		done.(func())()
	}
}

// buffer returns an encoded response as a buffer for gRPC. When gRPC frees the buffer, the turn or
// the room of the response is released.
func (a *answers) buffer(encoded []byte) mem.Buffer {
	if a == nil {
		return mem.SliceBuffer(encoded)
	}
	sent, tracked := a.made.Load(weak.Make(&encoded[0]))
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
