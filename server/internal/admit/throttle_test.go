package admit

import (
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
)

// readyConn is a connection that always has data.
type readyConn struct{ net.Conn }

func (readyConn) Read(p []byte) (int, error) { return len(p), nil }

// readAtOnce has each of n connections read once, and then call handle.
func readAtOnce(t *testing.T, tracker *ConnTracker, n int, handle func()) {
	start := make(chan struct{})
	var reading sync.WaitGroup
	for i := range n {
		reading.Go(func() {
			<-start
			conn := &Conn{Conn: readyConn{}, tracker: tracker}
			conn.readCount.Store(int64(i % 2 * handshakeReads)) // half of the connections are new
			if got, err := conn.Read(make([]byte, 3)); got != 3 || err != nil {
				t.Errorf("read %d bytes: %v", got, err)
			}
			handle()
		})
	}
	close(start)
	reading.Wait()
}

func TestBurstOfReadsKeepsTheRunQueueShort(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const conns = 4000
	var tracker ConnTracker
	var running atomic.Int64
	var crowded, delayed atomic.Bool
	readAtOnce(t, &tracker, conns, func() {
		crowded.CompareAndSwap(false, running.Add(1) > conns/10)
		delayed.CompareAndSwap(false, tracker.ReadDelay() > 0)
		for range 3 {
			runtime.Gosched()
		}
		running.Add(-1)
	})
	if crowded.Load() {
		t.Error("more than a tenth of the requests were handled at the same time")
	}
	if !delayed.Load() || tracker.ReadDelay() != 0 {
		t.Errorf("delay during the burst: %v; afterwards: %s", delayed.Load(), tracker.ReadDelay())
	}
}

// The run queue may stay long for other reasons, such as many watches.
func TestReadsProceedBesideOtherWork(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	const conns, maxRounds = 500, 20_000
	var handled atomic.Int64
	var others sync.WaitGroup
	defer others.Wait()
	for range 4 * maxRunnable() {
		others.Go(func() {
			for rounds := 0; handled.Load() < conns; rounds++ {
				if runtime.Gosched(); rounds == maxRounds {
					t.Errorf("only %d of %d reads have finished", handled.Load(), conns)
					return
				}
			}
		})
	}
	readAtOnce(t, &ConnTracker{}, conns, func() { handled.Add(1) })
}
