package heartbeat

import (
	"time"

	"github.com/metasrv/metasrv"
)

// stream is the tracker's handle for one open heartbeat stream.
type stream struct {
	id          metasrv.NodeID
	incarnation metasrv.Incarnation
	legacy      bool
	node        *nodeState
	sequence    uint64        // of the last heartbeat, guarded by node.mu
	isFrontend  bool          // guarded by node.mu
	replaced    chan struct{} // closed when another stream replaces this one
	wake        chan struct{} // signaled when there is something to compare
}

// signal wakes the goroutine that serves s, without blocking.
func (s *stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// disconnect detaches s from its node, unless a newer stream has replaced it.
func (s *stream) disconnect() {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if s.node.stream == s {
		s.node.stream, s.node.disk.checkedAt = nil, time.Time{}
	}
}

// checkSequence reports whether the heartbeat's sequence number is a duplicate, and updates the
// anomaly counters. It ignores 0, because the GreptimeDB protocol has no sequence numbers.
func (s *stream) checkSequence(sequence uint64, a *Anomalies) (repeated bool) {
	switch {
	case sequence == 0:
		return false
	case sequence <= s.sequence:
		a.SequenceRepeats++
		return true
	}
	a.SequenceGaps += sequence - s.sequence - 1
	s.sequence = sequence
	return false
}

// needsComparison reports whether the node has dirty tables or needs a full comparison.
func (s *stream) needsComparison() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.compareAll || len(s.node.dirty) > 0
}

// hasDirtyTables reports whether any individual table of the node is marked dirty.
func (s *stream) hasDirtyTables() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return len(s.node.dirty) > 0
}

// needsReconcile reports whether the node has a pending comparison, difference or drop.
func (s *stream) needsReconcile() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.compareAll || len(s.node.dirty) > 0 || len(s.node.differences) > 0 || len(s.node.heldDrops) > 0
}
