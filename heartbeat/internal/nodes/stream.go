package nodes

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/reports"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Stream is the tracker's handle for one open heartbeat stream.
type Stream struct {
	ID          metasrv.NodeID
	Incarnation metasrv.Incarnation
	Legacy      bool
	Node        *State
	sequence    uint64        // of the last heartbeat, guarded by the node's mutex
	isFrontend  bool          // guarded by the node's mutex
	probe       probeState    // guarded by the node's mutex
	Replaced    chan struct{} // closed when another stream replaces this one
	Wake        chan struct{} // signaled when there is something to compare
}

// Signal wakes the goroutine that serves s, without blocking.
func (s *Stream) Signal() {
	select {
	case s.Wake <- struct{}{}:
	default:
	}
}

// Disconnect detaches s from its node, unless a newer stream has replaced it.
func (s *Stream) Disconnect() {
	s.Node.Lock()
	defer s.Node.Unlock()
	if s.Node.stream == s {
		s.Node.stream = nil
		s.Node.Comparison.StoreWatermarksSoon()
	}
}

// checkSequence reports whether the heartbeat's sequence number is a duplicate, and updates the
// anomaly counters. It ignores 0, because the GreptimeDB protocol has no sequence numbers.
func (s *Stream) checkSequence(sequence uint64, a *reports.Anomalies) (repeated bool) {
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

// NeedsComparison reports whether the node has dirty tables or needs a full comparison.
func (s *Stream) NeedsComparison() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Comparison.NeedsComparison()
}

// HasDirtyTables reports whether any individual table of the node is marked dirty.
func (s *Stream) HasDirtyTables() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Comparison.HasDirtyTables()
}

// NeedsReconcile reports whether the node has a pending comparison, difference or drop.
func (s *Stream) NeedsReconcile() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Comparison.NeedsReconcile()
}

// RecordFailedInstructions records the errors in a node's instruction replies.
func (s *Stream) RecordFailedInstructions(replies []*metasrvpb.InstructionReply) {
	if len(replies) == 0 {
		return
	}
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	ns.Failures.RecordReplies(replies)
}

// DescribeRequests returns the pending DescribeTable requests for the stream's node.
func (s *Stream) DescribeRequests() []*metasrvpb.DescribeTable {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Reports.DescribeRequests()
}

// LoadWatermarks loads the stored watermarks, unless this process has reached them. It must be
// called before the first heartbeat of the stream is recorded.
func (s *Stream) LoadWatermarks(viewer state.Viewer) error {
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	if ns.stream != s {
		return nil
	}
	return ns.Comparison.LoadWatermarks(viewer, s.ID, s.Incarnation)
}

// MayBeRolledBack reports whether the region leader that asks for c has not reached its watermark.
func (s *Stream) MayBeRolledBack(c *metasrvpb.InSyncChange) bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Comparison.MayBeRolledBack(c)
}
