package heartbeat

import (
	"github.com/metasrv/metasrv"
)

// stream identifies one open stream.
type stream struct {
	id          metasrv.NodeID
	incarnation metasrv.Incarnation
	legacy      bool
	node        *nodeState
	sequence    uint64        // of the last heartbeat, guarded by node.mu
	replaced    chan struct{} // closed when another stream replaces this one
	wake        chan struct{} // signaled when there is something to compare
}

// disconnect removes a stream that ended.
func (s *stream) disconnect() {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	if s.node.stream == s {
		s.node.stream = nil
	}
}

// checkSequence checks a sequence number, and reports whether it has arrived before. The GreptimeDB
// protocol has no sequence numbers, which is 0 here.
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

// mustCompare reports whether any table must be compared.
func (s *stream) mustCompare() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.compareAll || len(s.node.dirty) > 0
}

// hasDirtyTables reports whether single tables are marked to be compared.
func (s *stream) hasDirtyTables() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return len(s.node.dirty) > 0
}

// needsReconcile reports whether any table must be compared, or still differs.
func (s *stream) needsReconcile() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.compareAll || len(s.node.dirty) > 0 || len(s.node.differences) > 0
}
