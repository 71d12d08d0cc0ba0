package client

import (
	"time"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// recordLeaseRequest records the send time and the replicas of an outgoing heartbeat. A lease
// granted in response is measured from this time.
func (s *heartbeatStream) recordLeaseRequest(request *metasrvpb.HeartbeatRequest, stats []*metasrvpb.RegionStat) {
	keeper := s.task.cfg.Keeper
	if keeper == nil {
		return
	}
	t := keeper.newLeaseRequest(stats)
	t.sequence, t.digest, t.unlisted = request.GetSequence(), request.GetDigest(), request.GetUnlistedStats()
	s.leaseRequestsMu.Lock()
	defer s.leaseRequestsMu.Unlock()
	s.leaseRequests = append(s.leaseRequests, t)
}

// handleLease applies the lease that the response grants. It ignores the lease if the response's
// replica digest differs from the heartbeat's, because metasrv has then checked different replicas.
func (s *heartbeatStream) handleLease(response *metasrvpb.HeartbeatResponse) {
	keeper := s.task.cfg.Keeper
	if keeper == nil {
		return
	}
	keeper.applyPolicies(response.GetLeasePolicies())
	t, ok := s.findLeaseRequest(response.GetSequence())
	if !ok || response.GetLeaseMs() == 0 || response.Digest == nil || response.GetDigest() != t.digest {
		return
	}
	if keeper.applyLease(t, clampedDurationFromMillis(response.GetLeaseMs()), response.GetUngranted()) {
		s.leaseSequence.Store(t.sequence)
		keeper.recordLeaderClock(t, response)
	}
}

// clampedDurationFromMillis converts milliseconds to a duration of at most one hour.
func clampedDurationFromMillis(ms uint64) time.Duration {
	return time.Duration(min(ms, uint64(time.Hour/time.Millisecond))) * time.Millisecond
}

// findLeaseRequest returns the lease request with the given sequence number. It discards older
// entries, because responses arrive in order. It keeps the returned entry, because a request may
// get several responses.
func (s *heartbeatStream) findLeaseRequest(sequence uint64) (leaseRequest, bool) {
	s.leaseRequestsMu.Lock()
	defer s.leaseRequestsMu.Unlock()
	for len(s.leaseRequests) > 0 && s.leaseRequests[0].sequence < sequence {
		s.leaseRequests = s.leaseRequests[1:]
	}
	if len(s.leaseRequests) == 0 || s.leaseRequests[0].sequence != sequence {
		return leaseRequest{}, false
	}
	return s.leaseRequests[0], true
}
