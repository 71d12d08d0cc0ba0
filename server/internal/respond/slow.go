package respond

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// SlowResponses has the responses that clients take long to read. If they take too much memory, the
// connection with the oldest one is closed.
type SlowResponses struct {
	// MaxBytes is the size limit in bytes.
	MaxBytes int
	// OnClose is called with the address of the client before a connection is closed. It is set
	// before the first response, and may be nil.
	OnClose func(client netip.Addr)

	mu        sync.Mutex
	bytes     int
	responses []*slowResponse
}

// slowResponse is a response that is being sent. SlowResponses.mu guards done, which is set when it
// is sent or given up.
type slowResponse struct {
	bytes int
	conn  *admit.Conn
	done  bool
}

// add adds a response, unless it is done. Above MaxBytes, it closes the connections with the oldest
// responses.
func (l *SlowResponses) add(a *slowResponse) {
	l.mu.Lock()
	var surplus []*admit.Conn
	if !a.done {
		l.responses = append(l.responses, a)
		l.bytes += a.bytes
	}
	for l.bytes > l.MaxBytes && len(l.responses) > 1 { // a single response may be larger
		conn := l.responses[0].conn
		surplus = append(surplus, conn)
		l.drop(func(other *slowResponse) bool { return other.conn == conn })
	}
	l.mu.Unlock()
	for _, conn := range surplus {
		if l.OnClose != nil {
			l.OnClose(conn.Client)
		}
		_ = conn.Close()
	}
}

// end records that a response is sent or given up.
func (l *SlowResponses) end(a *slowResponse) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !a.done {
		l.drop(func(other *slowResponse) bool { return other == a })
		a.done = true
	}
}

// drop removes the responses for which isDone returns true. l.mu is held.
func (l *SlowResponses) drop(isDone func(*slowResponse) bool) {
	l.responses = slices.DeleteFunc(l.responses, func(a *slowResponse) bool {
		if !isDone(a) {
			return false
		}
		a.done = true
		l.bytes -= a.bytes
		return true
	})
}
