package heartbeat

import (
	"context"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Wake returns a channel that has a token when Push may have an answer. It returns nil before the
// first heartbeat. Each heartbeat may change the channel.
func (s *Session) Wake() <-chan struct{} {
	if s.stream == nil {
		return nil
	}
	return s.stream.wake
}

// Repeat answers the last request again, without a lease or instructions. The response only brings
// a new header. It returns nil if the node may not expect a second answer.
func (s *Session) Repeat() *metasrvpb.HeartbeatResponse {
	if s.stream == nil || s.stream.legacy || s.last.sequence == 0 {
		return nil
	}
	resp := s.answer(s.last)
	resp.FullReportWanted = false // the first answer has decided that
	return resp
}

// Push answers the last request again if the state has changed since. The node so learns of new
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
	if s.last.unlisted && s.stream.dirty() {
		// The comparison needs the list of replicas, so ask for it.
		return s.answer(s.last), nil
	}
	if !s.last.agreed {
		return nil, nil
	}
	d, ok, err := s.agree(ctx, s.last)
	if err != nil || !ok || !d.changed {
		return nil, err
	}
	resp := s.answer(s.last)
	s.addDecision(resp, d)
	resp.Payload = d.news
	return resp, nil
}
