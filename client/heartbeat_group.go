package client

import (
	"context"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// addGroupReport adds the node's group state to request, and records the current time as the start
// of any lease granted in response.
func (s *heartbeatStream) addGroupReport(request *metasrvpb.HeartbeatRequest, report HeartbeatReport) {
	keeper := s.task.cfg.GroupKeeper
	if keeper == nil {
		return
	}
	request.Group = &metasrvpb.GroupReport{LogEpoch: report.LogEpoch, LogSequence: report.LogSequence}
	t := keeper.fillHeartbeat(request)
	s.leaseRequestsMu.Lock()
	defer s.leaseRequestsMu.Unlock()
	if s.groupLeaseRequests == nil {
		s.groupLeaseRequests = make(map[uint64]groupLeaseRequest)
	}
	s.groupLeaseRequests[request.GetSequence()] = t
}

// handleGroupStatus processes the group status in a response.
func (s *heartbeatStream) handleGroupStatus(response *metasrvpb.HeartbeatResponse) {
	keeper := s.task.cfg.GroupKeeper
	if keeper == nil || response.GetGroup() == nil {
		return
	}
	s.leaseRequestsMu.Lock()
	t, ok := s.groupLeaseRequests[response.GetSequence()]
	for sequence := range s.groupLeaseRequests {
		// Drop older entries, because responses arrive in request order. Keep the current entry,
		// because a request may get several responses.
		if sequence < response.GetSequence() {
			delete(s.groupLeaseRequests, sequence)
		}
	}
	s.leaseRequestsMu.Unlock()
	if !ok {
		return
	}
	changed, leased := keeper.handleResponse(t, response.GetGroup())
	if leased {
		s.leaseSequence.Store(response.GetSequence())
	}
	if changed {
		select {
		case s.task.groupChanged <- struct{}{}:
		default:
		}
	}
}

// notifyGroupChanges calls OnGroup after each change of the group status, until ctx is done.
func (t *HeartbeatTask) notifyGroupChanges(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.groupChanged:
		}
		t.cfg.OnGroup(ctx, t.cfg.GroupKeeper.currentStatus())
		t.Beat() // report at once that the node leads or has stopped
	}
}
