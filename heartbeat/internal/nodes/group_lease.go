package nodes

import (
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// IsGroupLogRolledBack reports whether the node's log is rolled back, and g has not accepted that
// loss.
func (s *Stream) IsGroupLogRolledBack(g *storagepb.GroupRecord) bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Group.IsRolledBackIn(g)
}

// GroupChanged reports whether the node's group has changed since its status was last sent to the
// node.
func (s *Stream) GroupChanged() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Group.Changed
}

// BeginInSyncChange marks a proposal to change the in-sync set as in flight. When the proposal
// returns, the caller must call end(known), where known means that it was definitely applied or
// rejected. Earlier proposals can't be applied after that, so they count as resolved too.
//
// It returns ErrStreamReplaced or ErrStaleIncarnation if s is not the node's current stream.
func (s *Stream) BeginInSyncChange() (end func(known bool), err error) {
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return nil, err
	}
	endChange := ns.Group.BeginChange()
	return func(known bool) {
		ns.Lock()
		defer ns.Unlock()
		endChange(known)
	}, nil
}

// HasPendingChange reports whether a proposed change of the group's in-sync set is in flight or has
// an unknown outcome.
func (s *Stream) HasPendingChange() bool {
	s.Node.Lock()
	defer s.Node.Unlock()
	return s.Node.Group.HasPendingChange()
}

// DecideGroupStatus returns the group status to send to the node, with a lease if the node is the
// writer. It returns nil if the node is in no group, or must not act on the status yet.
//
// It holds the node's mutex throughout, so a concurrent WithholdWriterLease either prevents the
// lease or sees its expiry (docs/correctness.md, rule 17). barrierView must come from a read
// barrier that began after the request arrived. The member's current state is used if it is newer.
func (rc *Reconciler) DecideGroupStatus(
	s *Stream, viewer state.Viewer, barrierView state.View, b HeartbeatSummary, lease time.Duration,
) (*metasrvpb.GroupStatus, error) {
	ns := s.Node
	ns.Lock()
	defer ns.Unlock()
	if err := ns.checkStreamIsCurrent(s); err != nil {
		return nil, err
	}
	view := viewer.View()
	if barrierView.Revision() > view.Revision() {
		view = barrierView
	}
	record, err := rc.records.Get(view, s.ID)
	if err != nil {
		return nil, err
	}
	if current := metasrv.Incarnation(record.Incarnation); current > s.Incarnation {
		return nil, registry.StaleIncarnationError(s.ID, s.Incarnation, current)
	}
	if record.GetInfo().GetGroup() == "" || ns.Group.HasPendingChange() {
		ns.Group.Changed = false
		return nil, nil
	}
	g, err := registry.Group(view, record.Info.Group)
	if err != nil {
		return nil, err
	}
	ns.Group.Changed = false
	if g.Restored {
		return nil, nil // a status would overwrite the epoch that the node must report
	}
	ns.Group.UpdateFromRecord(g, uint64(s.ID), b.Arrived)
	if ns.Group.RolledBack && registry.IsWriter(g, uint64(s.ID)) {
		return nil, nil // a rolled-back writer would make its followers discard writes
	}
	status := groups.Status(view, g)
	if ns.Group.QualifiesForWriterLease(record, g, b.Group) {
		lease = rc.cfg.CapLease(lease)
		status.LeaseMs = uint64(lease / time.Millisecond)
		ns.Leases.Grant(b.Sequence, b.Arrived, lease)
	}
	return status, nil
}
