package heartbeat

import (
	"cmp"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// GroupReport is the latest report of a node about its group.
type GroupReport struct {
	// Leads is true if the node reports itself as the writer. Nodes of the GreptimeDB protocol do
	// so without an election.
	Leads bool
	// Epoch and Version are the latest group epoch and version that the node has seen, or 0 if it
	// hasn't reported any.
	Epoch, Version uint64
	// LogEpoch and LogSequence are the position of the last entry in the node's log.
	LogEpoch, LogSequence uint64
	// Followers are the followers that a writer reports. They are shared and must not be modified.
	Followers []*metasrvpb.ReplicaStat
}

// Log returns the position of the last entry in the node's log.
func (r GroupReport) Log() succession.LogPosition {
	return succession.LogPosition{Epoch: r.LogEpoch, Sequence: r.LogSequence}
}

// progress converts r for comparison with a succession.Watermark. A zero log position is taken to
// mean that the node has no rows.
func (r GroupReport) progress() succession.Progress {
	return succession.Progress{Epoch: r.Epoch, Leads: r.Leads, Log: r.Log(), HasRows: r.Log() != succession.LogPosition{}}
}

// groupState is the state of a node as a member of its group. The node's mutex guards it.
type groupState struct {
	GroupReport
	// reported is true if the current process has sent a report.
	reported bool
	// agreedEpoch is the last epoch in which the node's current process reported an up-to-date
	// group version.
	agreedEpoch uint64
	// withholdCount counts the WithholdWriterLease calls not yet matched by ResumeWriterLease.
	withholdCount int
	// These fields count proposals to change the in-sync set. inFlightChanges have not returned
	// yet, and unknownOutcomes have returned without a known outcome. resolvedOutcomes is the part
	// of unknownOutcomes that can't take effect any more.
	inFlightChanges, unknownOutcomes, resolvedOutcomes int
	// changed is true if the group has changed since the node was last told about it.
	changed bool
	// watermark is the node's log position before it restarted, or nil. rolledBack is true if the
	// log has been rolled back behind that position.
	watermark  *succession.Watermark
	rolledBack bool
	// notWritingSince is when the elected writer was first seen not acting as writer. It is zero if
	// the node is writing, or is not the writer.
	notWritingSince time.Time
}

// recordReport stores and returns the group report in req.
func (g *groupState) recordReport(req *metasrvpb.HeartbeatRequest) GroupReport {
	if !hasReport(req) {
		return GroupReport{}
	}
	reported := req.GetGroup()
	g.reported = true
	g.GroupReport = GroupReport{
		Leads: req.GetIsLeader(), Epoch: reported.GetEpoch(), Version: reported.GetVersion(),
		LogEpoch: reported.GetLogEpoch(), LogSequence: reported.GetLogSequence(), Followers: req.GetReplicaStats(),
	}
	if g.rolledBack = g.watermark != nil && g.watermark.DetectRollback(g.progress()); !g.rolledBack {
		g.watermark = nil
	}
	return g.GroupReport
}

// clearReport clears the report after the node has restarted, and saves its log position as a
// watermark. The counters of withheld leases and proposals are kept.
func (g *groupState) clearReport() {
	g.watermark = g.reachedWatermark()
	g.GroupReport, g.reported, g.agreedEpoch = GroupReport{}, false, 0
}

// reachedWatermark returns the watermark, raised to the latest report, or nil.
func (g *groupState) reachedWatermark() *succession.Watermark {
	if g.Log() == (succession.LogPosition{}) {
		return g.watermark
	}
	w := *cmp.Or(g.watermark, &succession.Watermark{})
	w.Raise(g.progress())
	return &w
}

// updateFromRecord updates the watermark and notWritingSince from the group's stored record.
func (g *groupState) updateFromRecord(record *storagepb.GroupRecord, node uint64, now time.Time) {
	m := memberOf(record, node)
	mayReturn := m != nil && m.CompleteStorageGeneration != nil || record.WriterNodeId == node && record.WriterStorageGeneration != nil
	if !m.GetInSync() && !mayReturn {
		g.watermark, g.rolledBack = nil, false // an out-of-sync node must catch up from the writer anyway
	}
	if g.watermark != nil && isGivenUp(*g.watermark, record.RecoveredEpoch) {
		g.watermark, g.rolledBack = nil, false
	}
	switch {
	case !isWriter(record, node) || g.Leads && g.Epoch == record.Epoch:
		g.notWritingSince = time.Time{}
	case g.notWritingSince.IsZero():
		g.notWritingSince = now
	}
}

// WithholdWriterLease implements [Tracker.WithholdWriterLease].
func (m *leaseManager) WithholdWriterLease(node metasrv.NodeID) time.Time {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.group.withholdCount++
	return ns.grants.expiry()
}

// ResumeWriterLease implements [Tracker.ResumeWriterLease].
func (m *leaseManager) ResumeWriterLease(node metasrv.NodeID) {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.group.withholdCount--
	ns.markGroupChanged()
}

// markGroupChanged marks the group as changed, and wakes the node's stream.
func (ns *nodeState) markGroupChanged() {
	ns.group.changed = true
	ns.wakeStream()
}

func (s *stream) isGroupLogRolledBack(g *storagepb.GroupRecord) bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.rolledBack && !isGivenUp(*s.node.group.watermark, g.RecoveredEpoch)
}

// groupChanged reports whether the node's group has changed since its status was last sent to the
// node.
func (s *stream) groupChanged() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.changed
}

// hasPendingChange reports whether a proposed change of the in-sync set is in flight or has an
// unknown outcome.
func (g *groupState) hasPendingChange() bool {
	return g.inFlightChanges > 0 || g.unknownOutcomes > g.resolvedOutcomes
}

// beginInSyncChange marks a proposal to change the in-sync set as in flight. When the proposal
// returns, the caller must call end(known), where known means that it was definitely applied or
// rejected. Earlier proposals can't be applied after that, so they count as resolved too.
//
// It returns ErrStreamReplaced or ErrStaleIncarnation if s is not the node's current stream.
func (s *stream) beginInSyncChange() (end func(known bool), err error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return nil, err
	}
	ns.group.inFlightChanges++
	before := ns.group.unknownOutcomes
	return func(known bool) {
		ns.mu.Lock()
		defer ns.mu.Unlock()
		ns.group.inFlightChanges--
		if known {
			ns.group.resolvedOutcomes = max(ns.group.resolvedOutcomes, before)
		} else {
			ns.group.unknownOutcomes++
		}
	}, nil
}

// recordUnknownOutcome records that a proposed change to writer's group may or may not have been
// applied. The writer gets no lease until a later proposal completes.
func (m *leaseManager) recordUnknownOutcome(writer metasrv.NodeID) {
	m.nodes.update(writer, func(ns *nodeState) { ns.group.unknownOutcomes++ })
}

// hasPendingChange reports whether a proposed change of the group's in-sync set is in flight or has
// an unknown outcome.
func (s *stream) hasPendingChange() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.hasPendingChange()
}

// decideGroupStatus returns the group status to send to the node, with a lease if the node is the
// writer. It returns nil if the node is in no group, or must not act on the status yet.
//
// It holds the node's mutex throughout, so a concurrent WithholdWriterLease either prevents the
// lease or sees its expiry (docs/correctness.md, rule 17). barrierView must come from a read
// barrier that began after the request arrived. The member's current state is used if it is newer.
func (rc *reconciler) decideGroupStatus(s *stream, viewer state.Viewer, barrierView state.View, b heartbeatSummary, lease time.Duration) (*metasrvpb.GroupStatus, error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return nil, err
	}
	view := viewer.View()
	if barrierView.Revision() > view.Revision() {
		view = barrierView
	}
	record, err := rc.records.get(view, s.id)
	if err != nil {
		return nil, err
	}
	if current := metasrv.Incarnation(record.Incarnation); current > s.incarnation {
		return nil, errStaleIncarnation(s.id, s.incarnation, current)
	}
	if record.GetInfo().GetGroup() == "" || ns.group.hasPendingChange() {
		ns.group.changed = false
		return nil, nil
	}
	g, err := Group(view, record.Info.Group)
	if err != nil {
		return nil, err
	}
	ns.group.changed = false
	if g.Restored {
		return nil, nil // a status would overwrite the epoch that the node must report
	}
	ns.group.updateFromRecord(g, uint64(s.id), b.arrived)
	if ns.group.rolledBack && isWriter(g, uint64(s.id)) {
		return nil, nil // a rolled-back writer would make its followers discard writes
	}
	status := groupStatus(view, g)
	if ns.qualifiesForWriterLease(record, g, b) {
		lease = rc.cfg.capLease(lease)
		status.LeaseMs = uint64(lease / time.Millisecond)
		ns.recordLease(b, lease)
	}
	return status, nil
}

// qualifiesForWriterLease reports whether heartbeat b qualifies for the group's writer lease. ns.mu
// is held.
//
// A writer must know every in-sync member, so its process must have reported the current group
// version once in this epoch. Once is enough, because the in-sync set grows only at the writer's
// own request. A restarted process may not know about earlier requests, so it must qualify again.
func (ns *nodeState) qualifiesForWriterLease(record *storagepb.NodeRecord, g *storagepb.GroupRecord, b heartbeatSummary) bool {
	if !canBeGroupWriter(record) || !isWriter(g, record.Peer.Id) || ns.group.withholdCount > 0 || !b.group.Leads || b.group.Epoch != g.Epoch {
		return false
	}
	if hasDetachedInSyncStorage(g) {
		return false
	}
	if b.group.Version == g.Version {
		ns.group.agreedEpoch = g.Epoch
	}
	return ns.group.agreedEpoch == g.Epoch
}

// isWriter reports whether node is the elected writer of g, is in sync, and is not handing over.
func isWriter(g *storagepb.GroupRecord, node uint64) bool {
	return g.WriterNodeId == node && g.SuccessorNodeId == 0 && memberOf(g, node).GetInSync()
}

// groupStatus converts g to the GroupStatus that is sent to its nodes, leaving the lease unset.
func groupStatus(v state.View, g *storagepb.GroupRecord) *metasrvpb.GroupStatus {
	peer := func(id uint64) *metasrvpb.Peer {
		return &metasrvpb.Peer{Id: id, Addr: Address(EncodedNode(v, metasrv.NodeID(id)))}
	}
	status := &metasrvpb.GroupStatus{Name: g.Name, Epoch: g.Epoch, Version: g.Version, HandingOver: g.SuccessorNodeId != 0}
	if g.WriterNodeId != 0 {
		status.Writer = peer(g.WriterNodeId)
	}
	for _, m := range g.Members {
		status.Members = append(status.Members, &metasrvpb.GroupMember{Peer: peer(m.NodeId), InSync: m.InSync})
	}
	return status
}
