package client

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addTicket records a request that is about to be sent, so that a lease can be granted for it. The
// lease starts at this moment, before the request leaves.
func (s *heartbeatStream) addTicket(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat) {
	keeper := s.task.cfg.Keeper
	if keeper == nil {
		return
	}
	t := keeper.newTicket(stats)
	t.sequence, t.digest = request.GetSequence(), request.GetDigest()
	s.ticketsMu.Lock()
	defer s.ticketsMu.Unlock()
	s.tickets = append(s.tickets, t)
}

// handleLease applies the lease in a response. The lease is for the request that the response
// names. It counts only if metasrv has compared the replicas in that request, which the digest
// shows.
func (s *heartbeatStream) handleLease(response *metasrvpb.HeartbeatResponse) {
	keeper := s.task.cfg.Keeper
	if keeper == nil {
		return
	}
	t, ok := s.ticket(response.GetSequence())
	if !ok || response.GetLeaseMs() == 0 || response.Digest == nil || response.GetDigest() != t.digest {
		return
	}
	if keeper.applyLease(t, clampedDuration(response.GetLeaseMs()), response.GetUngranted()) {
		s.leased.Store(t.sequence)
	}
}

// clampedDuration converts milliseconds to a duration of at most one hour.
func clampedDuration(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(time.Hour/time.Millisecond))) * time.Millisecond
}

// ticket returns the ticket of the request that a response names, and discards earlier tickets.
// Responses arrive in the order of the requests, and a request may get several.
func (s *heartbeatStream) ticket(sequence uint64) (ticket, bool) {
	s.ticketsMu.Lock()
	defer s.ticketsMu.Unlock()
	for len(s.tickets) > 0 && s.tickets[0].sequence < sequence {
		s.tickets = s.tickets[1:]
	}
	if len(s.tickets) == 0 || s.tickets[0].sequence != sequence {
		return ticket{}, false
	}
	return s.tickets[0], true
}
