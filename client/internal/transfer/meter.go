// Package transfer tells a call whose bytes are crossing a slow link from a call that has stalled.
// It reads the counters of the call's TCP socket, so it needs nothing from the peer. Without these
// counters, no call advances, and each timeout is a fixed one. See DESIGN.md.
package transfer

import (
	"context"
	"sync"
	"sync/atomic"
)

const (
	// minBytes is the smallest amount of data that counts as progress, or as a backlog. Pings and
	// acknowledgements stay below it. minPackets is the same amount in full packets.
	minBytes   = 16 << 10
	minPackets = 12
	// turnBytes bounds what gRPC buffers and sends for one call before the next call has its turn.
	turnBytes = 64 << 10
	// maxBytesAhead bounds the responses that the peer's send buffer and the network can hold
	// before the response of a call.
	maxBytesAhead = 8 << 20
)

// Meter follows the calls of a context, which must not overlap. It is safe for concurrent use. The
// zero value follows only unary calls.
type Meter struct {
	// Streams makes the Meter follow the messages that streams send, too.
	Streams bool
	// IgnoresOtherResponses is for connections whose responses are too small to delay each other.
	IgnoresOtherResponses bool

	// responded is true once the response of the last unary call has begun to arrive.
	responded atomic.Bool
	// working is true once the server of the last unary call has called ReportWorking.
	working atomic.Bool

	mu sync.Mutex
	// conn carries the current call. It is nil between calls.
	conn *conn
	// size is the length of the last request in bytes.
	size uint64
	// first is the first sample since that request was sent. last is the sample of the last
	// progress. They are valid if sampled is true.
	first, last counters
	sampled     bool
	// sharers is the largest number of calls that the connection has had since the first sample.
	sharers uint64
	// bytesAhead counts the received bytes of other calls that have passed for progress.
	bytesAhead uint64
}

type meterKey struct{}

// WithMeter returns a context whose calls m follows.
func WithMeter(ctx context.Context, m *Meter) context.Context {
	return context.WithValue(ctx, meterKey{}, m)
}

// MeterOf returns the Meter of ctx, or nil.
func MeterOf(ctx context.Context) *Meter {
	m, _ := ctx.Value(meterKey{}).(*Meter)
	return m
}

// Join makes m follow a call inside the stream that stream follows. bytes is the size of the call
// and of the calls before it. Leave must follow.
func (m *Meter) Join(stream *Meter, bytes int) {
	stream.mu.Lock()
	c := stream.conn
	stream.mu.Unlock()
	m.awaitResponse()
	m.begin(c, bytes)
}

// awaitResponse notes that the wait for another response begins.
func (m *Meter) awaitResponse() {
	m.responded.Store(false)
	m.working.Store(false)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.bytesAhead = 0
}

// Responded reports whether the response of the last unary call has begun to arrive.
func (m *Meter) Responded() bool { return m.responded.Load() }

// Working reports whether the server of the last unary call has called ReportWorking. m may be nil.
func (m *Meter) Working() bool { return m != nil && m.working.Load() }

// Leave ends the current call.
func (m *Meter) Leave() { m.begin(nil, 0) }

// begin notes that a request is on its way through c.
func (m *Meter) begin(c *conn, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conn = c
	m.size = uint64(bytes)
	m.sampled = false
}

// send is like begin. It samples a large request at once, so that arrivedBytes can tell its end.
func (m *Meter) send(c *conn, bytes int) {
	m.begin(c, bytes)
	if bytes >= largeBytes {
		m.Advanced()
	}
}

// Advanced reports whether the call has made progress since Advanced last returned true. The first
// use for a call only takes a sample.
func (m *Meter) Advanced() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, ok := m.conn.sample()
	if !ok {
		return false
	}
	if !m.sampled || now.acked < m.last.acked || now.received < m.last.received { // or the socket is new
		m.first = now
		m.last = now
		m.sampled = true
		m.sharers = 1
	}
	m.sharers = max(m.sharers, uint64(m.conn.calls.Load()))
	if !m.isSending(now) && !m.countReceived(now) {
		return false
	}
	m.last = now
	return true
}

// isSending reports whether the peer acknowledges a backlog that may contain the request. The calls
// of a connection take turns, so the request has arrived once each of them has had its size.
func (m *Meter) isSending(now counters) bool {
	end := m.first.acked + m.first.queued + (m.size+turnBytes)*m.sharers
	arrives := now.acked >= m.last.acked+minBytes || now.packets-m.last.packets >= minPackets
	return arrives && now.queued >= minBytes && now.acked < end
}

// countReceived reports whether the call's response is arriving, or one that may be ahead of it. It
// counts the bytes of other responses, so that a busy connection keeps no call alive.
func (m *Meter) countReceived(now counters) bool {
	bytes := now.received - m.last.received
	if bytes < minBytes || m.conn.responses.Load() == 0 {
		return false
	}
	if m.responded.Load() {
		return true
	}
	m.bytesAhead += bytes
	return !m.IgnoresOtherResponses && m.bytesAhead <= maxBytesAhead
}

// arrivedBytes returns the size of the request if it is large and the peer has all of it, or 0.
func (m *Meter) arrivedBytes() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	now, ok := m.conn.sample()
	if !ok || !m.sampled || m.size < largeBytes || now.acked < m.first.acked+m.size {
		return 0
	}
	return m.size
}
