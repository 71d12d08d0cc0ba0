package heartbeat

import (
	"context"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Wake returns a channel that is signaled when Push may have something to send. It returns nil
// before the first heartbeat. Each heartbeat may change the channel.
func (s *Session) Wake() <-chan struct{} {
	if s.stream == nil {
		return nil
	}
	return s.stream.wake
}

// Repeat responds to the last request again, without a lease or instructions. The response only
// brings a new header. It returns nil if the node may not expect a second response.
func (s *Session) Repeat() *metasrvpb.HeartbeatResponse {
	if s.stream == nil || s.stream.legacy || s.last.sequence == 0 {
		return nil
	}
	resp := s.newResponse(s.last)
	resp.FullReportWanted = false // the first response has decided that
	return resp
}

// Push responds to the last request again if the state has changed since. So the node learns of new
// instructions, and gets a lease for more regions, before its next heartbeat. The new lease ends no
// later than the first one, because it counts from the same request. Push returns nil if there is
// nothing new. It returns the same errors as HandleBeat.
func (s *Session) Push(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if s.inGroup() {
		return s.pushGroup(ctx)
	}
	if !s.keepsLeases() || !s.stream.mustCompare() {
		return nil, nil
	}
	if s.last.digestOnly && s.stream.hasDirtyTables() {
		// The comparison needs the list of replicas, so ask for it.
		return s.newResponse(s.last), nil
	}
	if !s.last.digestMatches {
		return nil, nil
	}
	d, ok, err := s.reconcile(ctx, s.last)
	if err != nil || !ok || !d.changed {
		return nil, err
	}
	resp := s.newResponse(s.last)
	s.addDecision(resp, d)
	resp.Payload = d.newInstructions
	return resp, nil
}
