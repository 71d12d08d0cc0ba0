package client

import (
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ChangeInSync asks metasrv to change the in-sync set of a region that the node leads. It doesn't
// block: the result is passed to HeartbeatConfig.OnInSyncResult. The request is retried, across
// reconnects, until a result arrives. A later call for the same replica replaces an earlier one.
//
// Before the region leader asks to add a replica, it must start to wait for the replica's
// acknowledgement of each write. It may stop waiting only when metasrv has refused the change.
func (t *HeartbeatTask) ChangeInSync(change *metasrvpb.InSyncChange) {
	t.cfg.Keeper.recordInSyncRequest(change)
	t.mu.Lock()
	if t.pendingInSync == nil {
		t.pendingInSync = make(map[replicaKey]*inSyncRequest)
	}
	t.pendingInSync[replicaKey{change.GetRegionId(), change.GetReplicaId()}] = &inSyncRequest{change: change}
	t.mu.Unlock()
	t.Beat()
}

// inSyncRequest is a ChangeInSync call that is still waiting for its result.
type inSyncRequest struct {
	change *metasrvpb.InSyncChange
	// stream and sequence identify the heartbeat that carried the change. stream is nil while the
	// change is waiting to be sent.
	stream   *heartbeatStream
	sequence uint64
}

// addInSyncChanges adds to request the pending in-sync set changes not yet sent on s. The caller
// holds t.mu.
func (t *HeartbeatTask) addInSyncChanges(s *heartbeatStream, request *metasrvpb.HeartbeatRequest) {
	for _, r := range t.pendingInSync {
		if r.stream != s {
			r.stream, r.sequence = s, request.GetSequence()
			request.InSyncChanges = append(request.InSyncChanges, r.change)
		}
	}
}

// handleInSyncResults passes the results in response to OnInSyncResult. Changes from the same
// heartbeat that got no result are queued to be sent again.
func (t *HeartbeatTask) handleInSyncResults(s *heartbeatStream, response *metasrvpb.HeartbeatResponse) {
	var results []*metasrvpb.InSyncResult
	t.mu.Lock()
	for _, result := range response.GetInSyncResults() {
		key := replicaKey{result.GetRegionId(), result.GetReplicaId()}
		if r := t.pendingInSync[key]; r != nil && r.stream == s && r.sequence == response.GetSequence() {
			delete(t.pendingInSync, key)
			result.Change = r.change // older members leave it out
			results = append(results, result)
		}
	}
	for _, r := range t.pendingInSync {
		if r.stream == s && r.sequence == response.GetSequence() {
			r.stream = nil
		}
	}
	t.mu.Unlock()
	for _, result := range results {
		if t.cfg.OnInSyncResult != nil {
			t.cfg.OnInSyncResult(result)
		}
	}
}
