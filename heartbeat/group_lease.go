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
	// Epoch and Version are the latest that the node knows, or 0 if it hasn't reported any.
	Epoch, Version uint64
	// LogEpoch and LogSequence are the end of the node's log.
	LogEpoch, LogSequence uint64
	// Followers are the followers that a writer reports. They are shared and must not be modified.
	Followers []*metasrvpb.ReplicaStat
}

// Log returns the end of the node's log.
func (r GroupReport) Log() succession.Log {
	return succession.Log{Epoch: r.LogEpoch, Sequence: r.LogSequence}
}

// progress returns the report for a watermark. A node that has once reported a log reports none
// only if it is empty.
func (r GroupReport) progress() succession.Progress {
	return succession.Progress{Epoch: r.Epoch, Leads: r.Leads, Log: r.Log(), HasRows: r.Log() != succession.Log{}}
}

// groupState is the state of a node as a member of its group. The node's mutex guards it.
type groupState struct {
	GroupReport
	// reported is true if the current process has sent a report.
	reported bool
	// agreedEpoch is the last epoch in which this process has known the current version of the
	// group.
	agreedEpoch uint64
	// withheld counts the calls of WithholdWriter without a ReleaseWriter.
	withheld int
	// proposed counts the in-sync changes that are being proposed. unknown counts the changes whose
	// outcome stayed unknown, and resolved counts how many of these can't be applied any more.
	proposed, unknown, resolved int
	// changed is true if the group has changed since the node was last told about it.
	changed bool
	// watermark is the end of the log under an earlier process of the node, or nil. setBack is true
	// if the current process has less.
	watermark *succession.Watermark
	setBack   bool
	// notWritingSince is when the node was first instructed to write and didn't. It is zero while
	// the node follows its instructions.
	notWritingSince time.Time
}

// record records the group's part of a request.
func (g *groupState) record(req *metasrvpb.HeartbeatRequest) GroupReport {
	if !hasReport(req) {
		return GroupReport{}
	}
	reported := req.GetGroup()
	g.reported = true
	g.GroupReport = GroupReport{
		Leads: req.GetIsLeader(), Epoch: reported.GetEpoch(), Version: reported.GetVersion(),
		LogEpoch: reported.GetLogEpoch(), LogSequence: reported.GetLogSequence(), Followers: req.GetReplicaStats(),
	}
	if g.setBack = g.watermark != nil && g.watermark.SetBack(g.progress()); !g.setBack {
		g.watermark = nil
	}
	return g.GroupReport
}

// forget removes the report of the node's previous process. Withheld leases and running proposals
// stay.
func (g *groupState) forget() {
	if g.Log() != (succession.Log{}) {
		g.watermark = cmp.Or(g.watermark, &succession.Watermark{})
		g.watermark.Raise(g.progress())
	}
	g.GroupReport, g.reported, g.agreedEpoch = GroupReport{}, false, 0
}

// compare compares the node's report with the record of its group.
func (g *groupState) compare(record *storagepb.GroupRecord, node uint64, now time.Time) {
	m := memberOf(record, node)
	mayReturn := m != nil && m.CompleteStorageGeneration != nil || record.WriterNodeId == node && record.WriterStorageGeneration != nil
	if !m.GetInSync() && !mayReturn {
		g.watermark, g.setBack = nil, false // it gets in sync only when the writer has sent it all writes
	}
	switch {
	case !isWriter(record, node) || g.Leads && g.Epoch == record.Epoch:
		g.notWritingSince = time.Time{}
	case g.notWritingSince.IsZero():
		g.notWritingSince = now
	}
}

// WithholdWriter implements [Tracker.WithholdWriter].
func (m *leaseManager) WithholdWriter(node metasrv.NodeID) time.Time {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.group.withheld++
	return ns.grants.end()
}

// ReleaseWriter implements [Tracker.ReleaseWriter].
func (m *leaseManager) ReleaseWriter(node metasrv.NodeID) {
	ns := m.nodes.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.group.withheld--
	ns.markGroup()
}

// markGroup marks the group as changed, and wakes the node's stream.
func (ns *nodeState) markGroup() {
	ns.group.changed = true
	ns.wake()
}

// groupChanged reports whether a node's group has changed since the node was told about it.
func (s *stream) groupChanged() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.changed
}

// hasPendingChange reports whether a change of the in-sync set may still be executed although its
// outcome is unknown.
func (g *groupState) hasPendingChange() bool { return g.proposed > 0 || g.unknown > g.resolved }

// beginChange records that a change of the in-sync set is about to be proposed. After the proposal,
// the caller must call end, and say whether the outcome is known. A known outcome also settles all
// earlier changes, because they can't be executed after it. beginChange returns ErrStreamReplaced
// or ErrStaleIncarnation if a later stream has taken over.
func (s *stream) beginChange() (end func(known bool), err error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStream(s); err != nil {
		return nil, err
	}
	ns.group.proposed++
	before := ns.group.unknown
	return func(known bool) {
		ns.mu.Lock()
		defer ns.mu.Unlock()
		ns.group.proposed--
		if known {
			ns.group.resolved = max(ns.group.resolved, before)
		} else {
			ns.group.unknown++
		}
	}, nil
}

// noteUnknownOutcome records that a change of a writer's group has an unknown outcome. The node
// gets no lease until a later change has an outcome.
func (m *leaseManager) noteUnknownOutcome(writer metasrv.NodeID) {
	m.nodes.update(writer, func(ns *nodeState) { ns.group.unknown++ })
}

// hasPendingChange reports whether the outcome of a change that the node asked for is unknown.
func (s *stream) hasPendingChange() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.hasPendingChange()
}

// decideGroup returns the group status to send to a node, with a lease if the node is the writer.
//
// It holds the node's mutex all the time. So a concurrent WithholdWriter either comes first, and
// there is no lease, or it sees the end of the lease (rule 17). behind must be the state of a
// barrier that began after the request arrived. The member's own state is used if it is newer. The
// status is nil if the node is in no group, or must not act on it yet.
func (rc *reconciler) decideGroup(s *stream, viewer state.Viewer, barrierView state.View, b beat, lease time.Duration) (*metasrvpb.GroupStatus, error) {
	ns := s.node
	ns.mu.Lock()
	defer ns.mu.Unlock()
	if err := ns.checkStream(s); err != nil {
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
		return nil, errStale(s.id, s.incarnation, current)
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
		return nil, nil // the node would take the new epoch, and stop reporting its own
	}
	ns.group.compare(g, uint64(s.id), b.arrived)
	if ns.group.setBack && isWriter(g, uint64(s.id)) {
		return nil, nil // as the writer, it would make its followers discard the writes that it lacks
	}
	status := groupStatus(view, g)
	if ns.grantsWriter(record, g, b) {
		lease = rc.cfg.capLease(lease)
		status.LeaseMs = uint64(lease / time.Millisecond)
		ns.recordLease(b, lease)
	}
	return status, nil
}

// grantsWriter reports whether a request gets the lease of a writer. ns.mu is held.
//
// The process must have reported the group's current version at least once in this epoch. After
// that, the in-sync set grows only at its own request, so it knows every member of the set. A new
// process may not know what its predecessor requested.
func (ns *nodeState) grantsWriter(record *storagepb.NodeRecord, g *storagepb.GroupRecord, b beat) bool {
	if !canWrite(record) || !isWriter(g, record.Peer.Id) || ns.group.withheld > 0 || !b.group.Leads || b.group.Epoch != g.Epoch {
		return false
	}
	if awaitsStorage(g) {
		return false
	}
	if b.group.Version == g.Version {
		ns.group.agreedEpoch = g.Epoch
	}
	return ns.group.agreedEpoch == g.Epoch
}

// isWriter reports whether a node is the group's writer, and may write.
func isWriter(g *storagepb.GroupRecord, node uint64) bool {
	return g.WriterNodeId == node && g.SuccessorNodeId == 0 && memberOf(g, node).GetInSync()
}

// groupStatus returns the status of a group for its nodes, without a lease.
func groupStatus(v state.View, g *storagepb.GroupRecord) *metasrvpb.GroupStatus {
	peer := func(id uint64) *metasrvpb.Peer {
		return &metasrvpb.Peer{Id: id, Addr: Address(Value(v, metasrv.NodeID(id)))}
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
