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
	// lastSequence is the highest assigned sequence number. acknowledged is a watermark: all
	// requests at or below it have finished, so the cluster may discard their results.
	lastSequence uint64
	acknowledged uint64
	// finished holds the sequence numbers of finished requests above the acknowledged watermark.
	finished map[uint64]struct{}
	// replaced is true if another session has replaced this one.
	replaced bool
}

func newSession(id uint64) *session {
	return &session{id: id, finished: map[uint64]struct{}{}}
}

// beginRequest allocates the next sequence number. It returns false if the session was replaced.
func (s *session) beginRequest() (uint64, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.replaced {
		return 0, false
	}
	s.lastSequence++
	return s.lastSequence, true
}

// endRequest records that the request with this sequence will not be sent again. done is true if
// the session was replaced and this was its last request.
func (s *session) endRequest(sequence uint64) (done bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finished[sequence] = struct{}{}
	for {
		if _, ok := s.finished[s.acknowledged+1]; !ok {
			return s.replaced && s.acknowledged == s.lastSequence
		}
		s.acknowledged++
		delete(s.finished, s.acknowledged)
	}
}

// maxUnacknowledgedRequests is the number of unacknowledged requests at which the client switches
// to a new session. Acknowledgements are cumulative, so one slow request forces the cluster to
// retain the results of all later requests. The value is well below the server's limit.
const maxUnacknowledgedRequests = 2048

// isBacklogged reports whether the session has reached maxUnacknowledgedRequests requests.
func (s *session) isBacklogged() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSequence-s.acknowledged >= maxUnacknowledgedRequests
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

// sessionManager manages the client's current session. It opens one on first use, and replaces it
// when it expires or has too many unacknowledged requests.
type sessionManager struct {
	open    func(ctx context.Context) (id uint64, err error)
	current atomic.Pointer[session]
	// openSem lets only one call at a time open a session. If that call fails or is cancelled, the
	// next waiting call tries.
	openSem chan struct{}
}

func newSessionManager(open func(ctx context.Context) (uint64, error)) *sessionManager {
	return &sessionManager{open: open, openSem: make(chan struct{}, 1)}
}

// dropCurrent drops the current session, which is invalid after a cluster restore or recovery.
func (s *sessionManager) dropCurrent() {
	if old := s.current.Swap(nil); old != nil {
		old.markReplaced()
	}
}

// getOrOpen returns a session that is neither expired nor backlogged, and opens one if necessary.
func (s *sessionManager) getOrOpen(ctx context.Context, expired *session) (*session, error) {
	usable := func(c *session) bool { return c != nil && c != expired && !c.isBacklogged() }
	if c := s.current.Load(); usable(c) {
		return c, nil
	}
	select {
	case s.openSem <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	defer func() { <-s.openSem }()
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
