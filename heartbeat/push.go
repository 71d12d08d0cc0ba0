package heartbeat

import (
	"context"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Wake returns a channel that is signaled when Push may have something to send. It returns nil
// before the first heartbeat, and for a node that gets no pushes. Each heartbeat may change the
// channel.
func (s *Session) Wake() <-chan struct{} {
	if s.stream == nil || !s.inGroup() && !s.usesRegionLeases() {
		return nil
	}
	return s.stream.wake
}

// wakeStream has Push called for a node, if it is connected.
func (t *Tracker) wakeStream(node metasrv.NodeID) {
	t.nodes.update(node, func(ns *nodeState) {
		if ns.stream != nil {
			ns.stream.signal()
		}
	})
}

// HeaderOnlyResponse returns an extra response to the last heartbeat, without a lease or
// instructions. The server uses it to push an updated header. It returns nil if the node may not
// support extra responses.
func (s *Session) HeaderOnlyResponse() *metasrvpb.HeartbeatResponse {
	if s.stream == nil || s.stream.legacy || s.lastBeat.sequence == 0 {
		return nil
	}
	resp := s.newResponse(s.lastBeat)
	resp.FullReportWanted = false // the first response has requested it if needed
	return resp
}

// Push returns an extra response to the last heartbeat if the replicated state has changed, or nil
// otherwise. This delivers new instructions and region leases before the next heartbeat. A pushed
// lease still counts from the last heartbeat, so its expiry doesn't move. It returns the same
// errors as HandleBeat.
func (s *Session) Push(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if s.inGroup() {
		return s.pushGroupStatus(ctx)
	}
	if resp := s.pushSampleRequests(); resp != nil {
		return resp, nil
	}
	if s.interrupted && s.usesRegionLeases() {
		return s.resume(ctx)
	}
	if !s.usesRegionLeases() || !s.stream.needsComparison() {
		return nil, nil
	}
	if s.lastBeat.digestOnly && s.stream.hasDirtyTables() {
		// Request a full report, because dirty tables can't be compared by digest alone.
		return s.newResponse(s.lastBeat), nil
	}
	if !s.lastBeat.digestMatches {
		return nil, nil
	}
	d, ok, err := s.reconcile(ctx, s.lastBeat)
	if err != nil || !ok || !d.changed {
		return nil, err
	}
	resp := s.newResponse(s.lastBeat)
	s.addLeaseToResponse(resp, d)
	resp.Payload = d.newInstructions
	return resp, nil
}

// setInterrupted records whether a decision has run out of time. If so, it has Push called.
func (s *Session) setInterrupted(interrupted bool) {
	if interrupted {
		s.stream.signal()
	}
	s.interrupted = interrupted
}

// resume finishes a comparison that ran out of time, and returns the lease and instructions that
// the first response lacked. If a newer heartbeat waits, its comparison continues the work instead.
func (s *Session) resume(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if s.hasNewer() || !s.lastBeat.digestMatches && !s.lastBeat.digestOnly {
		return nil, nil
	}
	delays := &s.cfg.Tracker.pacer.delays
	defer delays.end(delays.begin())
	d, ok, err := s.reconcile(ctx, s.lastBeat)
	if err != nil || !ok {
		return nil, err
	}
	resp := s.newResponse(s.lastBeat)
	s.addLeaseToResponse(resp, d)
	resp.Payload = d.instructions
	return resp, nil
}
