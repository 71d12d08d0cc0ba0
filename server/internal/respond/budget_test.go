package respond

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/devtools/testwait"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// listenTracked opens a port whose connections c tracks.
func listenTracked(t *testing.T, c *admit.ConnTracker) admit.Listener {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	return c.Track(port)
}

// acceptCaller returns the member's side of a new connection.
func acceptCaller(t *testing.T, l admit.Listener) *admit.Conn {
	t.Helper()
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	conn, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(*admit.Conn)
}

// When slow responses take too much memory, no more connections are closed than necessary. The end
// of a connection ends all of its responses.
func TestSlowResponsesCloseFewConnections(t *testing.T) {
	l := listenTracked(t, &admit.ConnTracker{})
	a, b, c := acceptCaller(t, l), acceptCaller(t, l), acceptCaller(t, l)
	closings := 0
	answers := SlowResponses{MaxBytes: 10, OnClose: func(netip.Addr) { closings++ }}
	for _, next := range []*slowResponse{{bytes: 3, conn: a}, {bytes: 3, conn: b}, {bytes: 3, conn: a}, {bytes: 6, conn: c}} {
		answers.add(next)
	}
	if closings != 1 || a.Context().Err() == nil || b.Context().Err() != nil || c.Context().Err() != nil {
		t.Errorf("%d connections were closed; a: %v, b: %v, c: %v; want only a", closings, a.Context().Err(), b.Context().Err(), c.Context().Err())
	}
	if answers.bytes != 9 || len(answers.responses) != 2 {
		t.Errorf("%d slow responses with %d bytes are left, want 2 with 9", len(answers.responses), answers.bytes)
	}
}

// A member with little memory may have a budget below one whole list. Its client must still
// get the list, however slowly it reads.
func TestSingleSlowResponseMayBeLarge(t *testing.T) {
	conn := acceptCaller(t, listenTracked(t, &admit.ConnTracker{}))
	answers := SlowResponses{MaxBytes: 10}
	answers.add(&slowResponse{bytes: 11, conn: conn})
	if conn.Context().Err() != nil {
		t.Error("the connection of the only slow response was closed")
	}
}

// gRPC can drop a response without a report while its connection stays open. The member must then
// forget the response.
func TestDroppedResponseIsForgotten(t *testing.T) {
	a := NewMemoryBudget(&admit.ConnTracker{})
	conn := acceptCaller(t, listenTracked(t, a.conns.(*admit.ConnTracker)))
	call := peer.NewContext(t.Context(), &peer.Peer{Addr: conn.RemoteAddr()})
	late := func() int {
		a.Slow.mu.Lock()
		defer a.Slow.mu.Unlock()
		return a.Slow.bytes
	}
	encoded := make([]byte, initialReservationBytes)
	a.releaseWhenSent(call, encoded, time.Millisecond, func() {})
	buffer := a.trackedBuffer(encoded)
	testwait.Poller{Timeout: time.Minute, Interval: time.Millisecond}.Until(t, "the response is late", func() bool { return late() == initialReservationBytes })
	runtime.GC()
	if late() != initialReservationBytes {
		t.Error("a response was forgotten that gRPC still has")
	}
	runtime.KeepAlive(buffer)
	testwait.Poller{Timeout: time.Minute, Interval: time.Millisecond}.Until(t, "the response is forgotten", func() bool {
		runtime.GC()
		return late() == 0
	})
	a.unsent.Range(func(any, any) bool {
		t.Error("the response is still tracked")
		return true
	})
	if conn.Context().Err() != nil {
		t.Error("the connection was closed")
	}
}

// A member with little memory has less of it for responses, but enough for two of the largest.
func TestBudgetForResponsesFitsIntoTheMemory(t *testing.T) {
	for _, c := range []struct{ limit, want int64 }{
		{math.MaxInt64, maxBudgetBytes}, {4 << 30, maxBudgetBytes}, {1 << 30, 64 << 20}, {100 << 20, 16 << 20},
	} {
		before := debug.SetMemoryLimit(c.limit)
		a := NewMemoryBudget(&admit.ConnTracker{})
		debug.SetMemoryLimit(before)
		if fits, more := a.Memory.TryAcquire(c.want), a.Memory.TryAcquire(1); !fits || more {
			t.Errorf("with a memory limit of %d MB, there is not memory for exactly %d MB of responses", c.limit>>20, c.want>>20)
		}
		if got := int64(a.Slow.MaxBytes); got != c.want {
			t.Errorf("with a memory limit of %d MB, slow responses may have %d MB, want %d", c.limit>>20, got>>20, c.want>>20)
		}
	}
}

// A member with little memory makes smaller responses, and lets fewer large ones wait.
func TestLargeResponsesFitIntoTheMemory(t *testing.T) {
	for _, c := range []struct {
		limit    int64
		maxBytes int
		waiting  int64
	}{
		{math.MaxInt64, 128 << 20, 32}, {2 << 30, 128 << 20, 16}, {1 << 30, 72 << 20, 8}, {100 << 20, 72 << 20, 2},
	} {
		if a := newBudgetForLimit(c.limit, nil); a.MaxBytes != c.maxBytes || a.LargeSlot.Limits().MaxWaiting-1 != c.waiting {
			t.Errorf("with a memory limit of %d MB, a response may have %d MB and %d may wait, want %d MB and %d",
				c.limit>>20, a.MaxBytes>>20, a.LargeSlot.Limits().MaxWaiting-1, c.maxBytes>>20, c.waiting)
		}
	}
}

// The client's connection has ended before the response is made. The response must not keep the
// slot.
func TestResponseForADeadClientKeepsNoSlot(t *testing.T) {
	a := NewMemoryBudget(&admit.ConnTracker{})
	a.LargeSlot.TryAcquire(1)
	gone := peer.NewContext(t.Context(), &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}})
	a.holdSlotUntilSent(gone, []byte("answer"))
	if !a.LargeSlot.TryAcquire(1) {
		t.Error("the slot is still held")
	}
}

// The slot of a response must be released after a while, even if its connection is broken.
func TestLostResponseReleasesTheSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewMemoryBudget(&admit.ConnTracker{})
		a.LargeBytes = 1
		e := a.NewPage(t.Context(), 0)
		if err := e.Add(&metasrvpb.Node{Problem: strings.Repeat("x", 4<<10)}); err != nil {
			t.Fatal(err)
		}
		resp := &metasrvpb.ListNodesResponse{}
		e.AttachTo(resp)
		e.Close()
		wire := NewCodec(nil, a)
		if _, err := wire.Marshal(resp); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := a.acquireLargeResponseSlot(t.Context()); err != nil || time.Since(began) != LargeResponseReadTimeout {
			t.Errorf("the next large response began after %s, %v", time.Since(began), err)
		}
	})
}

// The number of callers that wait for a large response must be limited, because each of them takes
// memory.
func TestWaitingForLargeResponsesIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewMemoryBudget(&admit.ConnTracker{})
		if err := a.acquireLargeResponseSlot(t.Context()); err != nil {
			t.Fatal(err)
		}
		ctx, end := context.WithCancel(t.Context())
		for range a.LargeSlot.Limits().MaxWaiting {
			go func() { _ = a.acquireLargeResponseSlot(ctx) }()
		}
		synctest.Wait()
		if err := a.acquireLargeResponseSlot(ctx); !errors.Is(err, metasrv.ErrOverloaded) {
			t.Errorf("%d others wait: %v, want ErrOverloaded", a.LargeSlot.Limits().MaxWaiting-1, err)
		}
		end()
		synctest.Wait()
		a.LargeSlot.Release(1)
		if err := a.acquireLargeResponseSlot(t.Context()); err != nil {
			t.Errorf("nobody waits: %v", err)
		}
	})
}

// A member that is short of memory gives up a large response, and still makes small ones.
func TestNoLargeResponseWhileMemoryIsShort(t *testing.T) {
	a, short := NewMemoryBudget(&admit.ConnTracker{}), false
	a.nearMemoryLimit = func() bool { return short }
	large, small := a.NewPage(t.Context(), 0), a.NewPage(t.Context(), 0)
	defer large.Close()
	defer small.Close()
	if err := large.Reserve(a.LargeBytes); err != nil {
		t.Fatal(err)
	}
	short = true
	if err := large.Reserve(2 * a.LargeBytes); !errors.Is(err, metasrv.ErrTooLarge) || !strings.Contains(err.Error(), "pages") {
		t.Errorf("a large response: %v, want ErrTooLarge with advice", err)
	}
	if err := small.Reserve(a.PageBytes); err != nil {
		t.Errorf("a page: %v", err)
	}
}
