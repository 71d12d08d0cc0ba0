package client

import (
	"context"
	"sync"
	"sync/atomic"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// session assigns the request ids with which the cluster deduplicates retried writes.
type session struct {
	id uint64

	mu sync.Mutex
	// last is the highest assigned sequence. acknowledged is the watermark: no request up to it
	// will be sent again.
	last         uint64
	acknowledged uint64
	// ended holds the sequence numbers of finished requests above the acknowledged watermark.
	ended map[uint64]struct{}
	// replaced is true if another session has replaced this one.
	replaced bool
}

func newSession(id uint64) *session {
	return &session{id: id, ended: map[uint64]struct{}{}}
}

// begin allocates the next sequence number. It returns false if the session was replaced.
func (s *session) begin() (uint64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replaced {
		return 0, false
	}
	s.last++
	return s.last, true
}

// end records that the request with this sequence will not be sent again. done is true if the
// session was replaced and this was its last request.
func (s *session) end(sequence uint64) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended[sequence] = struct{}{}
	for {
		if _, ok := s.ended[s.acknowledged+1]; !ok {
			return s.replaced && s.acknowledged == s.last
		}
		s.acknowledged++
		delete(s.ended, s.acknowledged)
	}
}

// maxUnacknowledged is the number of unacknowledged requests at which the client switches to a new
// session. One slow request blocks the acknowledgement of all later ones, whose results the cluster
// must keep. The value is well below the server's limit.
const maxUnacknowledged = 2048

// isBacklogged reports whether the session has reached maxUnacknowledged requests.
func (s *session) isBacklogged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last-s.acknowledged >= maxUnacknowledged
}

// markReplaced closes the session to new requests.
func (s *session) markReplaced() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.replaced = true
}

// requestID returns the RequestId for sequence, including the current acknowledgement watermark.
func (s *session) requestID(sequence uint64) *metasrvpb.RequestId {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &metasrvpb.RequestId{Session: s.id, Sequence: sequence, Acknowledged: s.acknowledged}
}

// sessions manages the client's current session. It opens one on first use, and replaces it when it
// expires or has too many unacknowledged requests.
type sessions struct {
	open    func(ctx context.Context) (id uint64, err error)
	current atomic.Pointer[session]
	// openSlot is a semaphore that lets one call at a time open a session, under its own context.
	// If that call fails, the next waiting call tries.
	openSlot chan struct{}
}

func newSessions(open func(ctx context.Context) (uint64, error)) *sessions {
	return &sessions{open: open, openSlot: make(chan struct{}, 1)}
}

// forget drops the current session, which is invalid after a cluster restore or recovery.
func (s *sessions) forget() {
	if old := s.current.Swap(nil); old != nil {
		old.markReplaced()
	}
}

// get returns a session that is neither expired nor backlogged, and opens one if necessary.
func (s *sessions) get(ctx context.Context, expired *session) (*session, error) {
	usable := func(c *session) bool { return c != nil && c != expired && !c.isBacklogged() }
	if c := s.current.Load(); usable(c) {
		return c, nil
	}
	select {
	case s.openSlot <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-s.openSlot }()
	old := s.current.Load()
	if usable(old) {
		return old, nil
	}
	id, err := s.open(ctx)
	if err != nil {
		return nil, err
	}
	c := newSession(id)
	s.current.Store(c)
	if old != nil {
		old.markReplaced()
	}
	return c, nil
}
