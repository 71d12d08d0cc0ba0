package client

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// GroupKeeper tracks whether a node is the writer of its group, and until when the node may
// acknowledge writes. It serves the whole node as a RegionKeeper serves single regions, and uses
// the same clock. The node calls it twice for each write:
//
//	w, err := keeper.BeginWrite()   // metasrv.ErrNotGroupWriter, metasrv.ErrNoLease: don't write
//	… number the write in w.Epoch(), store it here and on the followers …
//	err = w.End(stored)             // acknowledge the write only if err is nil
//
// HeartbeatConfig.OnGroup tells the node which node is the writer. This node is read-only until it
// calls Lead.
type GroupKeeper struct {
	// now returns the time of the lease clock since an arbitrary start.
	now func() time.Duration
	// office is nil while the node is read-only. It is changed only with mu held.
	office atomic.Pointer[office]
	// needed is the result of InSync. It is replaced, with mu held, when one of its inputs changes.
	needed atomic.Pointer[[]uint64]

	mu   sync.Mutex
	self uint64
	// status is the newest status of the group, nil before the first one.
	status *metasrvpb.GroupStatus
	// number counts the requests of all streams. leased is the number of the request for which the
	// current lease was granted, and told the number of the latest request that got a status.
	number, leased, told uint64
	// asked has the in-sync sets that unanswered requests ask for, by request number.
	asked map[uint64][]uint64
	// required has the followers of Require. They must store each write, whatever in-sync set
	// metasrv knows.
	required map[uint64]struct{}
}

// office is the time in which the node writes under one epoch.
type office struct {
	epoch uint64
	// until is the end of the lease on the keeper's clock, in ns. It is 0 before the first lease
	// and after the office has ended.
	until atomic.Int64
	// since is the number of the first request that reported the office, 0 before that. The
	// keeper's mu guards it.
	since uint64
}

// NewGroupKeeper returns the keeper of a read-only node.
func NewGroupKeeper() *GroupKeeper {
	return &GroupKeeper{now: leaseClock, asked: make(map[uint64][]uint64), required: make(map[uint64]struct{})}
}

// Lead says that the node writes from now on, under an epoch that it has made durable. The node can
// acknowledge writes after it has reported the epoch and metasrv has granted a lease. Lead does
// nothing if metasrv has named another writer or epoch in the meantime.
func (k *GroupKeeper) Lead(epoch uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if was := k.office.Load(); was != nil && was.epoch >= epoch || !k.elects(epoch) {
		return
	}
	k.stop()
	k.office.Store(&office{epoch: epoch})
}

// elects reports whether the newest status names this node as the writer under epoch. The caller
// holds k.mu.
func (k *GroupKeeper) elects(epoch uint64) bool {
	return k.status.GetEpoch() == epoch && k.status.GetWriter().GetId() == k.self && !k.status.GetHandingOver()
}

// Stop says that the node has stopped writing. Writes in progress must not be acknowledged. The
// node may call Lead again under the same epoch.
func (k *GroupKeeper) Stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.stop()
}

func (k *GroupKeeper) stop() {
	if o := k.office.Load(); o != nil {
		o.until.Store(0)
		k.office.Store(nil)
	}
}

// Require adds a follower that must store each write before End succeeds, until Waive is called.
// Call Require before the follower is first reported as in sync, and before you check that it has
// all acknowledged writes. Otherwise a write that the follower lacks could be acknowledged in
// between.
func (k *GroupKeeper) Require(node uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.required[node] = struct{}{}
	k.need()
}

// Waive undoes Require. The follower must still store each write while it is in the in-sync set, or
// while metasrv may be adding it.
func (k *GroupKeeper) Waive(node uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.required, node)
	k.need()
}

// InSync returns the ids of the followers that must store a write before it is acknowledged,
// sorted. It includes the committed in-sync set, the followers that metasrv was asked to add, and
// the followers of Require.
func (k *GroupKeeper) InSync() []uint64 { return slices.Clone(k.insisted()) }

func (k *GroupKeeper) insisted() []uint64 {
	if needed := k.needed.Load(); needed != nil {
		return *needed
	}
	return nil
}

// need recomputes needed. The caller holds k.mu.
func (k *GroupKeeper) need() {
	var nodes []uint64
	for _, m := range k.status.GetMembers() {
		if m.GetInSync() {
			nodes = append(nodes, m.GetPeer().GetId())
		}
	}
	for _, asked := range k.asked {
		nodes = append(nodes, asked...)
	}
	for node := range k.required {
		nodes = append(nodes, node)
	}
	slices.Sort(nodes)
	nodes = slices.DeleteFunc(slices.Compact(nodes), func(node uint64) bool { return node == k.self })
	k.needed.Store(&nodes)
}

// BeginWrite checks that this node may write. It returns metasrv.ErrNotGroupWriter if the node is
// not the writer of its group. It returns metasrv.ErrNoLease if the node is the writer but has no
// lease at present.
func (k *GroupKeeper) BeginWrite() (GroupWrite, error) {
	o := k.office.Load()
	if o == nil {
		return GroupWrite{}, metasrv.ErrNotGroupWriter.With("this node is not the writer of its group")
	}
	if !k.holds(o) {
		return GroupWrite{}, metasrv.ErrNoLease.With("this node is the writer of its group in epoch %d, but has no lease from metasrv at the moment", o.epoch)
	}
	return GroupWrite{keeper: k, office: o}, nil
}

func (k *GroupKeeper) holds(o *office) bool { return int64(k.now()) < o.until.Load() }

// GroupWrite is a write in progress.
type GroupWrite struct {
	keeper *GroupKeeper
	office *office
}

// Epoch returns the epoch under which the write is numbered.
func (w GroupWrite) Epoch() uint64 { return w.office.epoch }

// End checks that a write may be acknowledged. Call it when this node and the followers in stored
// have stored the write, just before the acknowledgement.
//
// End returns metasrv.ErrNodeNotInSync if stored lacks an in-sync follower. Call End again when the
// follower has stored the write or has left the in-sync set.
//
// End returns metasrv.ErrOutcomeUnknown if the epoch or the lease has ended. Another node may then
// be the writer. The write must not be acknowledged, but it may survive.
func (w GroupWrite) End(stored []uint64) error {
	for _, node := range w.keeper.insisted() {
		if !slices.Contains(stored, node) {
			return metasrv.ErrNodeNotInSync.With("node %d is in sync, but has not stored the write", node)
		}
	}
	if w.keeper.holds(w.office) {
		return nil
	}
	return metasrv.ErrOutcomeUnknown.With("the lease of the group's writer in epoch %d ended before the write was complete", w.office.epoch)
}

// groupTicket identifies a sent request, so that its response can grant a lease to the writer.
type groupTicket struct {
	number uint64
	sentAt time.Duration
}

// report adds the state of the node's group to a request that is about to be sent.
func (k *GroupKeeper) report(request *metasrvpb.HeartbeatRequest) groupTicket {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.number++
	k.self = request.GetPeer().GetId()
	said := request.GetGroup()
	said.Epoch, said.Version = k.status.GetEpoch(), k.status.GetVersion()
	o := k.office.Load()
	request.IsLeader = o != nil
	if o != nil {
		said.Epoch = o.epoch
		if o.since == 0 {
			o.since = k.number
		}
		k.asked[k.number] = inSyncOf(request.GetReplicaStats())
		k.need()
	}
	return groupTicket{number: k.number, sentAt: k.now()}
}

func inSyncOf(followers []*metasrvpb.ReplicaStat) []uint64 {
	var nodes []uint64
	for _, f := range followers {
		if f.GetInSync() && !f.GetIsLearner() {
			nodes = append(nodes, f.GetPeer().GetId())
		}
	}
	return nodes
}

// answered processes the group status in the response to a request. news reports whether the status
// is new. leased reports whether the node now holds the lease of this response. The response also
// settles the in-sync sets that this request and earlier requests asked for.
func (k *GroupKeeper) answered(t groupTicket, status *metasrvpb.GroupStatus) (news, leased bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for number := range k.asked {
		if number <= t.number {
			delete(k.asked, number)
		}
	}
	known := k.status
	// A new address of a node doesn't change the version.
	moved := known.GetVersion() == status.GetVersion() && t.number >= k.told && !slices.EqualFunc(known.GetMembers(), status.GetMembers(),
		func(a, b *metasrvpb.GroupMember) bool { return a.GetPeer().GetAddr() == b.GetPeer().GetAddr() })
	k.told = max(k.told, t.number)
	if known == nil || known.GetVersion() < status.GetVersion() || moved {
		k.status, news = proto.CloneOf(status), true
		k.status.LeaseMs = 0
	}
	k.need()
	o := k.office.Load()
	if o != nil && !k.elects(o.epoch) {
		k.stop()
		o = nil
	}
	return news, o != nil && status.GetEpoch() == o.epoch && k.take(o, t, upToAnHour(status.GetLeaseMs()))
}

// take applies the lease that was granted for a request. The new lease replaces the previous one,
// even if the previous one lasts longer. take returns false if lease is 0, or if the node has the
// lease of a later request. The caller holds k.mu.
func (k *GroupKeeper) take(o *office, t groupTicket, lease time.Duration) bool {
	if lease == 0 || t.number < k.leased {
		return false
	}
	k.leased = t.number
	until := int64(t.sentAt + lease)
	if o.since == 0 || o.since > t.number {
		until = min(until, o.until.Load()) // the request didn't report this office
	}
	o.until.Store(until)
	return true
}

// present returns a copy of the newest status, nil before the first one.
func (k *GroupKeeper) present() *metasrvpb.GroupStatus {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.status == nil {
		return nil
	}
	return proto.CloneOf(k.status)
}
