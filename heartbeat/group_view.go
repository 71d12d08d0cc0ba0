package heartbeat

import (
	"errors"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/succession"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// GroupView implements [Tracker.GroupView].
func (r *statusReader) GroupView(v state.View, g *storagepb.GroupRecord, now time.Time) (GroupView, error) {
	view := GroupView{Group: g, Due: now.After(r.cfg.FirstReportDeadline()), Leased: g.WriterNodeId != 0 && now.Before(r.leases.LeaseEnd(metasrv.NodeID(g.WriterNodeId)))}
	for _, m := range g.Members {
		member := GroupMember{ID: metasrv.NodeID(m.NodeId), InSync: m.InSync, Silence: r.pauses.elapsed(r.cfg.started, now)}
		status, err := r.Node(v, member.ID, now)
		switch {
		case errors.Is(err, metasrv.ErrNodeNotFound):
		case err != nil:
			return GroupView{}, err
		default:
			member.Registered, member.CanWrite = true, canBeGroupWriter(status.Record)
			member.Incarnation = metasrv.Incarnation(status.Record.GetIncarnation())
			member.State, member.Report = status.State, status.Group
			member.Draining = status.Record.GetDrain() != metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
			member.Silence = r.liveness.Silence(status, now)
			member.Unreporting, member.Avoided = status.Heard && status.Age < r.cfg.get().SuspectAfter && status.Unreported > status.Age, status.Unable != ""
			r.fillMemberHealth(&member, now)
			if m.CompleteStorageGeneration != nil {
				member.Storage = EarlierStorage(status.Record, *m.CompleteStorageGeneration)
			}
			if m.NodeId == g.WriterNodeId && g.WriterStorageGeneration != nil {
				member.Storage = EarlierStorage(status.Record, *g.WriterStorageGeneration)
				view.WriterStorage = member.Storage
			}
		}
		view.Members = append(view.Members, member)
	}
	return view, nil
}

// fillMemberHealth records whether the storage of m was rolled back (SetBack), whether its
// promotion to writer timed out (Unable), and whether it has reported since all old leases expired
// (Final).
func (r *statusReader) fillMemberHealth(m *GroupMember, now time.Time) {
	timeout := r.failures.InstructionTimeout(m.ID, succession.PromotionTimeoutLeases*r.cfg.lease(), now)
	r.nodes.update(m.ID, func(ns *nodeState) {
		m.SetBack, m.Final = ns.group.rolledBack, ns.group.reported && r.liveness.hasReportedSinceExpiry(ns, ns.inventory.inheritedLeaseEnd, now)
		m.Unable = !ns.group.notWritingSince.IsZero() && r.pauses.elapsed(ns.group.notWritingSince, ns.arrivals.lastBeat) >= timeout
	})
}

// Status returns the status of the group for display, without lease_ms.
func (v GroupView) Status(view state.View) *metasrvpb.GroupStatus { return groupStatus(view, v.Group) }

// HasActiveWriter reports whether the group's elected writer has reported itself as active in the
// current epoch.
func (v GroupView) HasActiveWriter() bool {
	for _, m := range v.Members {
		if uint64(m.ID) == v.Group.WriterNodeId {
			return m.Report.Leads && m.Report.Epoch == v.Group.Epoch
		}
	}
	return false
}
