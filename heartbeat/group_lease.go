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
	// Leads says that the node reports itself as the writer. Nodes of the early public protocol do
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

// groupSide is what the metasrv leader knows about a node as a member of its group. The node's
// mutex guards it.
type groupSide struct {
	GroupReport
	// reported says that the present process has sent a report.
	reported bool
	// agreedEpoch is the last epoch in which this process has known the present version of the
	// group.
	agreedEpoch uint64
	// withheld counts the calls of WithholdWriter without a ReleaseWriter.
	withheld int
	// proposed counts the changes of the in-sync set whose proposals are running. lost counts the
	// changes whose outcome stayed unknown. settled is how many of the lost changes can't be
	// executed any more.
	proposed, lost, settled int
	// news says that the group has changed since the node was last told about it.
	news bool
	// past is the end of the log under an earlier process of the node, or nil. setBack says that
	// the present process has less.
	past    *succession.Watermark
	setBack bool
	// unled is when the node was first told in vain to write. It is zero while it does as told.
	unled time.Time
}

// take records the group's part of a request.
func (g *groupSide) take(req *metasrvpb.HeartbeatRequest) GroupReport {
	if !hasReport(req) {
		return GroupReport{}
	}
	said := req.GetGroup()
	g.reported = true
	g.GroupReport = GroupReport{
		Leads: req.GetIsLeader(), Epoch: said.GetEpoch(), Version: said.GetVersion(),
		LogEpoch: said.GetLogEpoch(), LogSequence: said.GetLogSequence(), Followers: req.GetReplicaStats(),
	}
	if g.setBack = g.past != nil && g.past.SetBack(g.progress()); !g.setBack {
		g.past = nil
	}
	return g.GroupReport
}

// forget removes the report of the node's previous process. Withheld leases and running proposals
// stay.
func (g *groupSide) forget() {
	if g.Log() != (succession.Log{}) {
		g.past = cmp.Or(g.past, &succession.Watermark{})
		g.past.Raise(g.progress())
	}
	g.GroupReport, g.reported, g.agreedEpoch = GroupReport{}, false, 0
}

// compare compares the node's report with the record of its group.
func (g *groupSide) compare(record *storagepb.GroupRecord, node uint64, now time.Time) {
	m := memberOf(record, node)
	mayReturn := m != nil && m.CompleteStorageGeneration != nil || record.WriterNodeId == node && record.WriterStorageGeneration != nil
	if !m.GetInSync() && !mayReturn {
		g.past, g.setBack = nil, false // it gets in sync only when the writer has sent it all writes
	}
	switch {
	case !isWriter(record, node) || g.Leads && g.Epoch == record.Epoch:
		g.unled = time.Time{}
	case g.unled.IsZero():
		g.unled = now
	}
}

// WithholdWriter implements [Tracker.WithholdWriter].
func (m *leaseManager) WithholdWriter(node metasrv.NodeID) time.Time {
	h := m.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.group.withheld++
	return h.grants.end()
}

// ReleaseWriter implements [Tracker.ReleaseWriter].
func (m *leaseManager) ReleaseWriter(node metasrv.NodeID) {
	h := m.nodes.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.group.withheld--
	h.markGroup()
}

// markGroup marks the group as changed, and wakes the node's stream.
func (h *heard) markGroup() {
	h.group.news = true
	h.wake()
}

// groupNews reports whether a node's group has changed since the node was told about it.
func (s *stream) groupNews() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.news
}

// unsettled reports whether a change of the in-sync set may still be executed although its outcome
// is unknown.
func (g *groupSide) unsettled() bool { return g.proposed > 0 || g.lost > g.settled }

// beginChange records that a change of the in-sync set is about to be proposed. After the proposal,
// the caller must call end, and say whether the outcome is known. A known outcome also settles all
// earlier changes, because they can't be executed after it. beginChange returns ErrStreamReplaced
// or ErrStaleIncarnation if a later stream has taken over.
func (s *stream) beginChange() (end func(known bool), err error) {
	h := s.node
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.counts(s); err != nil {
		return nil, err
	}
	h.group.proposed++
	before := h.group.lost
	return func(known bool) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.group.proposed--
		if known {
			h.group.settled = max(h.group.settled, before)
		} else {
			h.group.lost++
		}
	}, nil
}

// loseChange records that a change of a writer's group has an unknown outcome. The node gets no
// lease until a later change has an outcome.
func (m *leaseManager) loseChange(writer metasrv.NodeID) {
	m.nodes.touch(writer, func(h *heard) { h.group.lost++ })
}

// unsettled reports whether the outcome of a change that the node asked for is unknown.
func (s *stream) unsettled() bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	return s.node.group.unsettled()
}

// group returns what a node is told about its group, with a lease if the node is the writer.
//
// It holds the node's mutex all the time. So a concurrent WithholdWriter either comes first, and
// there is no lease, or it sees the end of the lease (rule 17). behind must be the state of a
// barrier that began after the request arrived. The member's own state is used if it is newer. The
// status is nil if the node is in no group, or must not act on it yet.
func (rc *reconciler) group(s *stream, viewer state.Viewer, behind state.View, b beat, lease time.Duration) (*metasrvpb.GroupStatus, error) {
	h := s.node
	h.mu.Lock()
	defer h.mu.Unlock()
	if err := h.counts(s); err != nil {
		return nil, err
	}
	view := viewer.View()
	if behind.Revision() > view.Revision() {
		view = behind
	}
	record, err := rc.records.one(view, s.id)
	if err != nil {
		return nil, err
	}
	if present := metasrv.Incarnation(record.Incarnation); present > s.incarnation {
		return nil, errStale(s.id, s.incarnation, present)
	}
	if record.GetInfo().GetGroup() == "" || h.group.unsettled() {
		h.group.news = false
		return nil, nil
	}
	g, err := Group(view, record.Info.Group)
	if err != nil {
		return nil, err
	}
	h.group.news = false
	if g.Restored {
		return nil, nil // the node would take the new epoch, and stop reporting its own
	}
	h.group.compare(g, uint64(s.id), b.arrived)
	if h.group.setBack && isWriter(g, uint64(s.id)) {
		return nil, nil // as the writer, it would make its followers discard the writes that it lacks
	}
	status := groupStatus(view, g)
	if h.grantsWriter(record, g, b) {
		lease = rc.cfg.bounded(lease)
		status.LeaseMs = uint64(lease / time.Millisecond)
		h.hold(b, lease)
	}
	return status, nil
}

// grantsWriter reports whether a request gets the lease of a writer. h.mu is held.
//
// The process must have known the group's version once in this epoch. Then it knows all growth of
// the in-sync set that it has asked for since. All other changes make the set smaller. A new
// process may not know what its predecessor asked for.
func (h *heard) grantsWriter(record *storagepb.NodeRecord, g *storagepb.GroupRecord, b beat) bool {
	if !canWrite(record) || !isWriter(g, record.Peer.Id) || h.group.withheld > 0 || !b.group.Leads || b.group.Epoch != g.Epoch {
		return false
	}
	if awaitsStorage(g) {
		return false
	}
	if b.group.Version == g.Version {
		h.group.agreedEpoch = g.Epoch
	}
	return h.group.agreedEpoch == g.Epoch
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
