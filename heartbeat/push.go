package heartbeat

import (
	"context"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Wake returns a channel that is signaled when Push may have something to send. It returns nil
// before the first heartbeat, and for a node that gets no pushes. Each heartbeat may change the
// channel.
func (s *Session) Wake() <-chan struct{} {
	if s.stream == nil || !s.inGroup() && !s.usesRegionLeases() {
		return nil
	}
	return s.stream.Wake
}

// wakeStream has Push called for a node, if it is connected.
func (t *Tracker) wakeStream(node metasrv.NodeID) {
	t.nodes.Update(node, (*nodes.State).WakeStream)
}

// HeaderOnlyResponse returns an extra response to the last heartbeat, without a lease or
// instructions. The server uses it to push an updated header. It returns nil if the node may not
// support extra responses.
func (s *Session) HeaderOnlyResponse() *metasrvpb.HeartbeatResponse {
	if s.stream == nil || s.stream.Legacy || s.lastBeat.Sequence == 0 {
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
	if resp := s.pushProbe(); resp != nil {
		return resp, nil
	}
	if s.inGroup() {
		return s.pushGroupStatus(ctx)
	}
	if resp := s.pushSampleRequests(); resp != nil {
		return resp, nil
	}
	if s.interrupted && s.usesRegionLeases() {
		return s.resume(ctx)
	}
	if !s.usesRegionLeases() || !s.stream.NeedsComparison() {
		return nil, nil
	}
	if s.lastBeat.DigestOnly && s.stream.HasDirtyTables() {
		// Request a full report, because dirty tables can't be compared by digest alone.
		return s.newResponse(s.lastBeat), nil
	}
	if !s.lastBeat.DigestMatches {
		return nil, nil
	}
	d, ok, err := s.reconcile(ctx, s.lastBeat)
	if err != nil || !ok || !d.Changed {
		return nil, err
	}
	resp := s.newResponse(s.lastBeat)
	s.addLeaseToResponse(resp, d)
	resp.Payload = d.NewInstructions
	return resp, nil
}

// setInterrupted records whether a decision has run out of time. If so, it has Push called.
func (s *Session) setInterrupted(interrupted bool) {
	if interrupted {
		s.stream.Signal()
	}
	s.interrupted = interrupted
}

// resume finishes a comparison that ran out of time, and returns the lease and instructions that
// the first response lacked. If a newer heartbeat waits, its comparison continues the work instead.
func (s *Session) resume(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if s.hasNewer() || !s.lastBeat.DigestMatches && !s.lastBeat.DigestOnly {
		return nil, nil
	}
	delays := &s.cfg.Tracker.pacer.Delays
	defer delays.End(delays.Begin())
	d, ok, err := s.reconcile(ctx, s.lastBeat)
	if err != nil || !ok {
		return nil, err
	}
	resp := s.newResponse(s.lastBeat)
	s.addLeaseToResponse(resp, d)
	resp.Payload = d.Instructions
	return resp, nil
}

// pushSampleRequests returns an extra response with new requests for samples, hashes and store
// tasks, or nil.
func (s *Session) pushSampleRequests() *metasrvpb.HeartbeatResponse {
	if !s.usesRegionLeases() || s.lastBeat.Sequence == 0 {
		return nil
	}
	requests := s.cfg.Tracker.keySamples.TakeRequests(s.stream)
	starts := s.cfg.Tracker.hashStarts.Take(s.NodeID())
	tasks := s.cfg.Tracker.storeTasks.Take(s.stream)
	if len(requests)+len(starts)+len(tasks) == 0 {
		return nil
	}
	s.stream.Signal() // Push may have more to send
	resp := s.HeaderOnlyResponse()
	resp.SampleKeys, resp.StartHashes, resp.StoreTasks = requests, starts, tasks
	return resp
}
