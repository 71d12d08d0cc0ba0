package client

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// GroupKeeper tracks whether this node is the elected writer of its replication group, and when its
// write lease expires. It is the per-node counterpart of RegionKeeper, and uses the same clock. The
// node calls it twice for each write:
//
//	w, err := keeper.BeginWrite()   // metasrv.ErrNotGroupWriter, metasrv.ErrNoLease: don't write
//	… number the write in w.Epoch(), store it here and on the followers …
//	err = w.End(stored)             // acknowledge the write only if err is nil
//
// HeartbeatConfig.OnGroup tells the node which node is the writer. This node is read-only until it
// calls Lead.
type GroupKeeper struct {
	// now returns the current time on the lease clock, which has an arbitrary origin.
	now func() time.Duration
	// term is nil while the node is read-only. It is changed only with mu held.
	term atomic.Pointer[groupWriterTerm]
	// inSyncCache caches the result of InSync. To update it, hold mu and replace the whole slice.
	inSyncCache atomic.Pointer[[]uint64]

	mu     sync.Mutex
	nodeID uint64
	// status is the newest status of the group, nil before the first one.
	status *metasrvpb.GroupStatus
	// requestCount is the serial number of the last heartbeat sent, counted across all streams.
	// leasedRequest is the serial number of the heartbeat that obtained the current lease.
	// lastStatusRequest is the serial number of the latest heartbeat answered with a group status.
	requestCount, leasedRequest, lastStatusRequest uint64
	// requestedSets holds the in-sync sets proposed by unanswered heartbeats, keyed by request
	// number.
	requestedSets map[uint64][]uint64
	// required holds the followers added with Require. They must store each write, even if they are
	// not in metasrv's in-sync set.
	required map[uint64]struct{}
}

// groupWriterTerm is the period in which the node is the writer under one epoch.
type groupWriterTerm struct {
	epoch uint64
	// leaseExpiry is the lease expiry on the lease clock, in ns. It is 0 before the first lease and
	// after the term has ended.
	leaseExpiry atomic.Int64
	// firstRequest is the serial number of the first heartbeat that reported this term, or 0 if
	// none has. It is guarded by GroupKeeper.mu.
	firstRequest uint64
}

// NewGroupKeeper returns a GroupKeeper in the read-only state.
func NewGroupKeeper() *GroupKeeper {
	return &GroupKeeper{now: leaseClock, requestedSets: make(map[uint64][]uint64), required: make(map[uint64]struct{})}
}

// Lead makes this node the group's writer for the given epoch, which the node must have persisted.
// Writes can be acknowledged once a heartbeat has reported the epoch and metasrv has granted a
// lease. Lead does nothing if metasrv has since announced another writer or epoch.
func (k *GroupKeeper) Lead(epoch uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was := k.term.Load(); was != nil && was.epoch >= epoch || !k.isElected(epoch) {
		return
	}
	k.stopLocked()
	k.term.Store(&groupWriterTerm{epoch: epoch})
}

// isElected reports whether this node is the writer for epoch according to the latest group status.
// The caller holds k.mu.
func (k *GroupKeeper) isElected(epoch uint64) bool {
	return k.status.GetEpoch() == epoch && k.status.GetWriter().GetId() == k.nodeID && !k.status.GetHandingOver()
}

// Stop makes the node read-only. Writes in progress must not be acknowledged. The node may call
// Lead again with the same epoch.
func (k *GroupKeeper) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stopLocked()
}

func (k *GroupKeeper) stopLocked() {
	if o := k.term.Load(); o != nil {
		o.leaseExpiry.Store(0)
		k.term.Store(nil)
	}
}

// Require makes GroupWrite.End fail unless the given follower has stored the write. Waive undoes
// this. Call Require first, then verify that the follower has all acknowledged writes, then report
// it as in sync. In any other order, the follower could miss an acknowledged write.
func (k *GroupKeeper) Require(node uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.required[node] = struct{}{}
	k.updateInSyncCache()
}

// Waive undoes Require. The follower must still store each write while it is in the in-sync set, or
// while a request to add it is pending.
func (k *GroupKeeper) Waive(node uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.required, node)
	k.updateInSyncCache()
}

// InSync returns the sorted ids of the followers that must store a write before it is acknowledged.
// These are the committed in-sync set, pending additions to that set, and followers added with
// Require.
func (k *GroupKeeper) InSync() []uint64 { return slices.Clone(k.cachedInSync()) }

func (k *GroupKeeper) cachedInSync() []uint64 {
	if needed := k.inSyncCache.Load(); needed != nil {
		return *needed
	}
	return nil
}

// updateInSyncCache recomputes the cached result of InSync. The caller holds k.mu.
func (k *GroupKeeper) updateInSyncCache() {
	var nodes []uint64
	for _, m := range k.status.GetMembers() {
		if m.GetInSync() {
			nodes = append(nodes, m.GetPeer().GetId())
		}
	}
	for _, asked := range k.requestedSets {
		nodes = append(nodes, asked...)
	}
	nodes = slices.AppendSeq(nodes, maps.Keys(k.required))
	slices.Sort(nodes)
	nodes = slices.DeleteFunc(slices.Compact(nodes), func(node uint64) bool { return node == k.nodeID })
	k.inSyncCache.Store(&nodes)
}

// BeginWrite checks that this node may write. It returns metasrv.ErrNotGroupWriter if the node is
// not the writer of its group. It returns metasrv.ErrNoLease if the node is the writer but has no
// lease at the moment.
func (k *GroupKeeper) BeginWrite() (GroupWrite, error) {
	o := k.term.Load()
	if o == nil {
		return GroupWrite{}, metasrv.ErrNotGroupWriter.With("this node is not the writer of its group")
	}
	if !k.hasLease(o) {
		return GroupWrite{}, metasrv.ErrNoLease.With("this node is the writer of its group in epoch %d, but has no lease from metasrv at the moment", o.epoch)
	}
	return GroupWrite{keeper: k, term: o}, nil
}

func (k *GroupKeeper) hasLease(o *groupWriterTerm) bool { return int64(k.now()) < o.leaseExpiry.Load() }

// GroupWrite is a write in progress.
type GroupWrite struct {
	keeper *GroupKeeper
	term   *groupWriterTerm
}

// Epoch returns the writer's epoch at the time of BeginWrite.
func (w GroupWrite) Epoch() uint64 { return w.term.epoch }

// End checks that a write may be acknowledged. Call it just before the acknowledgement, once this
// node has persisted the write. stored lists the followers that have persisted it too.
//
// End returns metasrv.ErrNodeNotInSync if stored lacks an in-sync follower. Call End again when the
// follower has stored the write or has left the in-sync set.
//
// End returns metasrv.ErrOutcomeUnknown if the epoch has ended or the lease has expired. Another
// node may then be the writer. The write must not be acknowledged, but it may survive.
func (w GroupWrite) End(stored []uint64) error {
	for _, node := range w.keeper.cachedInSync() {
		if !slices.Contains(stored, node) {
			return metasrv.ErrNodeNotInSync.With("node %d is in sync, but has not stored the write", node)
		}
	}
	if w.keeper.hasLease(w.term) {
		return nil
	}
	return metasrv.ErrOutcomeUnknown.With("the lease of the group's writer in epoch %d ended before the write was complete", w.term.epoch)
}

// groupLeaseRequest records the serial number and send time of a heartbeat. A group writer's lease
// granted in response starts at the send time.
type groupLeaseRequest struct {
	number uint64
	sentAt time.Duration
}

// fillHeartbeat adds the state of the node's group to a request that is about to be sent.
func (k *GroupKeeper) fillHeartbeat(request *metasrvpb.HeartbeatRequest) groupLeaseRequest {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.requestCount++
	k.nodeID = request.GetPeer().GetId()
	groupReport := request.GetGroup()
	groupReport.Epoch, groupReport.Version = k.status.GetEpoch(), k.status.GetVersion()
	o := k.term.Load()
	request.IsLeader = o != nil
	if o != nil {
		groupReport.Epoch = o.epoch
		if o.firstRequest == 0 {
			o.firstRequest = k.requestCount
		}
		k.requestedSets[k.requestCount] = inSyncNodeIDs(request.GetReplicaStats())
		k.updateInSyncCache()
	}
	return groupLeaseRequest{number: k.requestCount, sentAt: k.now()}
}

func inSyncNodeIDs(followers []*metasrvpb.ReplicaStat) []uint64 {
	var nodes []uint64
	for _, f := range followers {
		if f.GetInSync() && !f.GetIsLearner() {
			nodes = append(nodes, f.GetPeer().GetId())
		}
	}
	return nodes
}

// handleResponse applies the group status from the response to heartbeat t. It also clears the
// pending in-sync set requests up to t. changed reports whether the status has changed. leased
// reports whether the response's lease was applied.
func (k *GroupKeeper) handleResponse(t groupLeaseRequest, status *metasrvpb.GroupStatus) (changed, leased bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	maps.DeleteFunc(k.requestedSets, func(number uint64, _ []uint64) bool {
		return number <= t.number
	})
	known := k.status
	// Compare the addresses too, because an address change doesn't bump the group's version.
	moved := known.GetVersion() == status.GetVersion() && t.number >= k.lastStatusRequest && !slices.EqualFunc(known.GetMembers(), status.GetMembers(),
		func(a, b *metasrvpb.GroupMember) bool { return a.GetPeer().GetAddr() == b.GetPeer().GetAddr() })
	k.lastStatusRequest = max(k.lastStatusRequest, t.number)
	if known == nil || known.GetVersion() < status.GetVersion() || moved {
		k.status, changed = proto.CloneOf(status), true
		k.status.LeaseMs = 0
	}
	k.updateInSyncCache()
	o := k.term.Load()
	if o != nil && !k.isElected(o.epoch) {
		k.stopLocked()
		o = nil
	}
	return changed, o != nil && status.GetEpoch() == o.epoch && k.applyLease(o, t, clampedDurationFromMillis(status.GetLeaseMs()))
}

// applyLease applies the lease granted for heartbeat t. The new expiry replaces the old one, even
// if it is earlier. applyLease returns false if lease is 0, or if a later heartbeat's lease is
// already applied. The caller holds k.mu.
func (k *GroupKeeper) applyLease(o *groupWriterTerm, t groupLeaseRequest, lease time.Duration) bool {
	if lease == 0 || t.number < k.leasedRequest {
		return false
	}
	k.leasedRequest = t.number
	until := int64(t.sentAt + lease)
	if o.firstRequest == 0 || o.firstRequest > t.number {
		until = min(until, o.leaseExpiry.Load()) // don't extend: the heartbeat predates this term
	}
	o.leaseExpiry.Store(until)
	return true
}

// currentStatus returns a copy of the newest status, nil before the first one.
func (k *GroupKeeper) currentStatus() *metasrvpb.GroupStatus {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.status == nil {
		return nil
	}
	return proto.CloneOf(k.status)
}
