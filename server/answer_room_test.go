package server

import (
	"math"
	"net"
	"net/netip"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"google.golang.org/grpc/peer"
)

// listenForCallers opens a port whose connections c tracks.
func listenForCallers(t *testing.T, c *callers) callerListener {
	t.Helper()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	return callerListener{port, c}
}

// acceptCaller returns the member's side of a new connection.
func acceptCaller(t *testing.T, l callerListener) *callerConn {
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
	return conn.(*callerConn) //nolint:forcetypeassert // callerListener returns nothing else
}

// When late answers take too much memory, no more connections are closed than necessary. The end of
// a connection ends all of its answers.
func TestLateAnswersCloseFewConnections(t *testing.T) {
	l := listenForCallers(t, &callers{})
	a, b, c := acceptCaller(t, l), acceptCaller(t, l), acceptCaller(t, l)
	closings := 0
	answers := late{most: 10, closing: func(netip.Addr) { closings++ }}
	for _, next := range []*lateAnswer{{bytes: 3, conn: a}, {bytes: 3, conn: b}, {bytes: 3, conn: a}, {bytes: 6, conn: c}} {
		answers.add(next)
	}
	if closings != 1 || a.ended.Err() == nil || b.ended.Err() != nil || c.ended.Err() != nil {
		t.Errorf("%d connections were closed; a: %v, b: %v, c: %v; want only a", closings, a.ended.Err(), b.ended.Err(), c.ended.Err())
	}
	if answers.bytes != 9 || len(answers.answers) != 2 {
		t.Errorf("%d late answers with %d bytes are left, want 2 with 9", len(answers.answers), answers.bytes)
	}
}

// A member with little memory may have room for less than one whole list. Its client must still get
// the list, however slowly it reads.
func TestSingleLateAnswerMayBeLarge(t *testing.T) {
	conn := acceptCaller(t, listenForCallers(t, &callers{}))
	answers := late{most: 10}
	answers.add(&lateAnswer{bytes: 11, conn: conn})
	if conn.ended.Err() != nil {
		t.Error("the connection of the only late answer was closed")
	}
}

// gRPC can drop a response without a report while its connection stays open. The member must then
// forget the response.
func TestDroppedAnswerIsForgotten(t *testing.T) {
	a := newAnswers()
	conn := acceptCaller(t, listenForCallers(t, &a.callers))
	call := peer.NewContext(t.Context(), &peer.Peer{Addr: conn.RemoteAddr()})
	late := func() int {
		a.late.mu.Lock()
		defer a.late.mu.Unlock()
		return a.late.bytes
	}
	encoded := make([]byte, firstRoom)
	a.track(call, encoded, time.Millisecond, func() {})
	buffer := a.buffer(encoded)
	eventually(t, "the response is late", func() bool { return late() == firstRoom })
	runtime.GC()
	if late() != firstRoom {
		t.Error("a response was forgotten that gRPC still has")
	}
	runtime.KeepAlive(buffer)
	eventually(t, "the response is forgotten", func() bool {
		runtime.GC()
		return late() == 0
	})
	a.made.Range(func(any, any) bool {
		t.Error("the response is still tracked")
		return true
	})
	if conn.ended.Err() != nil {
		t.Error("the connection was closed")
	}
}

// A member with little memory has less of it for answers, but enough for two of the largest.
func TestRoomForAnswersFitsIntoTheMemory(t *testing.T) {
	for _, c := range []struct{ limit, want int64 }{
		{math.MaxInt64, answerRoom}, {4 << 30, answerRoom}, {1 << 30, 64 << 20}, {100 << 20, 16 << 20},
	} {
		before := debug.SetMemoryLimit(c.limit)
		a := newAnswers()
		debug.SetMemoryLimit(before)
		if fits, more := a.memory.TryAcquire(c.want), a.memory.TryAcquire(1); !fits || more {
			t.Errorf("with a memory limit of %d MB, there is not room for exactly %d MB of answers", c.limit>>20, c.want>>20)
		}
		if got := int64(a.late.most); got != c.want {
			t.Errorf("with a memory limit of %d MB, late answers may have %d MB, want %d", c.limit>>20, got>>20, c.want>>20)
		}
	}
}

// A member with little memory makes smaller answers, and lets fewer large ones wait. The largest
// range of keys still fits.
func TestLargeAnswersFitIntoTheMemory(t *testing.T) {
	for _, c := range []struct {
		limit   int64
		most    int
		waiting int32
	}{
		{math.MaxInt64, 128 << 20, 32}, {2 << 30, 128 << 20, 16}, {1 << 30, 72 << 20, 8}, {100 << 20, 72 << 20, 2},
	} {
		if a := answersWithin(c.limit); a.most != c.most || a.mostWaiting != c.waiting {
			t.Errorf("with a memory limit of %d MB, an answer may have %d MB and %d may wait, want %d MB and %d",
				c.limit>>20, a.most>>20, a.mostWaiting, c.most>>20, c.waiting)
		}
	}
}
