package client

import (
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ChangeInSync asks metasrv to change the in-sync set of a region that the node leads. It returns
// at once. HeartbeatConfig.OnInSyncResult gets the result. The request is repeated, also at other
// members, until there is a result. A later call for the same replica replaces an earlier one.
//
// Before the region leader asks to add a replica, it must start to wait for the replica's
// acknowledgement of each write. It may stop waiting only when metasrv has refused the change.
func (t *HeartbeatTask) ChangeInSync(change *metasrvpb.InSyncChange) {
	t.cfg.Keeper.recordInSyncRequest(change)
	t.mu.Lock()
	if t.inSync == nil {
		t.inSync = make(map[replicaKey]*inSyncRequest)
	}
	t.inSync[replicaKey{change.GetRegionId(), change.GetReplicaId()}] = &inSyncRequest{change: change}
	t.mu.Unlock()
	t.Beat()
}

// inSyncRequest is a change without a result.
type inSyncRequest struct {
	change *metasrvpb.InSyncChange
	// stream and sequence identify the request that carries the change. stream is nil until then.
	stream   *heartbeatStream
	sequence uint64
}

// addInSyncChanges adds the changes to a request that were not yet sent on its stream. The caller
// holds t.mu.
func (t *HeartbeatTask) addInSyncChanges(s *heartbeatStream, request *metasrvpb.HeartbeatRequest) {
	for _, r := range t.inSync {
		if r.stream != s {
			r.stream, r.sequence = s, request.GetSequence()
			request.InSyncChanges = append(request.InSyncChanges, r.change)
		}
	}
}

// handleInSyncResults processes the results in a response. A change is sent again if the response
// should have its result but does not.
func (t *HeartbeatTask) handleInSyncResults(s *heartbeatStream, response *metasrvpb.HeartbeatResponse) {
	var results []*metasrvpb.InSyncResult
	t.mu.Lock()
	for _, result := range response.GetInSyncResults() {
		key := replicaKey{result.GetRegionId(), result.GetReplicaId()}
		if r := t.inSync[key]; r != nil && r.stream == s && r.sequence == response.GetSequence() {
			delete(t.inSync, key)
			results = append(results, result)
		}
	}
	for _, r := range t.inSync {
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
