package respond

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// SlowResponses tracks the responses that remain unread after their timeout. If their total size
// exceeds MaxBytes, it closes the connection of the oldest response.
type SlowResponses struct {
	// MaxBytes limits the total size of the tracked responses.
	MaxBytes int
	// OnClose, if not nil, is called before a slow client's connection is closed. It must be set
	// before the first response.
	OnClose func(client netip.Addr)

	mu        sync.Mutex
	bytes     int
	responses []*slowResponse
}

// slowResponse is a response in transit. done is set once it is sent or discarded, and is guarded
// by SlowResponses.mu.
type slowResponse struct {
	bytes int
	conn  *admit.Conn
	done  bool
}

// add starts tracking the response, unless it is already done. While the total exceeds MaxBytes, it
// closes the connection of the oldest response.
func (l *SlowResponses) add(a *slowResponse) {
	l.mu.Lock()
	var surplus []*admit.Conn
	if !a.done {
		l.responses = append(l.responses, a)
		l.bytes += a.bytes
	}
	for l.bytes > l.MaxBytes && len(l.responses) > 1 { // a single response may exceed the limit
		conn := l.responses[0].conn
		surplus = append(surplus, conn)
		l.removeIf(func(other *slowResponse) bool { return other.conn == conn })
	}
	l.mu.Unlock()
	for _, conn := range surplus {
		if l.OnClose != nil {
			l.OnClose(conn.ClientIP)
		}
		_ = conn.Close()
	}
}

// markDone stops tracking a response that was sent or discarded.
func (l *SlowResponses) markDone(a *slowResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !a.done {
		l.removeIf(func(other *slowResponse) bool { return other == a })
		a.done = true
	}
}

// removeIf removes the responses for which isDone returns true. l.mu is held.
func (l *SlowResponses) removeIf(isDone func(*slowResponse) bool) {
	l.responses = slices.DeleteFunc(l.responses, func(a *slowResponse) bool {
		if !isDone(a) {
			return false
		}
		a.done = true
		l.bytes -= a.bytes
		return true
	})
}
