package heartbeat

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/groups"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// inGroup reports whether the node is in a group.
func (s *Session) inGroup() bool {
	return s.hasManagedReplicas() && s.record.GetInfo().GetGroup() != ""
}

// groupResponse returns the GroupStatus for a heartbeat response. If proposeChanges is true, it
// first proposes the in-sync set that the heartbeat requests.
//
// It returns nil on a timeout, or while an in-sync change has an unknown outcome. The node then
// keeps its previous status, and the next heartbeat retries.
func (s *Session) groupResponse(ctx context.Context, b nodes.HeartbeatSummary, proposeChanges bool) (*metasrvpb.GroupStatus, error) {
	if !s.inGroup() || b.Duplicate {
		return nil, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.interval, errDecisionTimeout)
	defer cancel()
	status, err := s.decideGroupAfterBarrier(ctx, b, proposeChanges)
	s.setInterrupted(err != nil && ctx.Err() != nil)
	switch {
	case err == nil:
		return status, nil
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), errDecisionTimeout), isFatalToStream(err):
		return nil, err
	}
	s.warn("the status of the group will be decided at the next heartbeat", err, slog.String("group", s.record.GetInfo().GetGroup()))
	return nil, nil
}

func (s *Session) decideGroupAfterBarrier(ctx context.Context, b nodes.HeartbeatSummary, proposeChanges bool) (*metasrvpb.GroupStatus, error) {
	if proposeChanges {
		if err := s.changeGroupInSync(ctx, b); err != nil {
			return nil, err
		}
	}
	lease := s.cfg.Tracker.cfg.Lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Dispatcher.catchUp(ctx, view); err != nil {
		return nil, err
	}
	status, err := s.cfg.Tracker.reconciler.DecideGroupStatus(s.stream, s.cfg.Viewer, view, b, lease)
	if status != nil {
		s.warnOfUnelectedWriter(b, status)
	}
	return status, err
}

// changeGroupInSync proposes the in-sync set that the writer reports, if it differs from the stored
// set. The proposal is conditional on the group version that the node reported.
//
// If an earlier proposal has an unknown outcome, it proposes even an unchanged set. Once the new
// proposal completes, the earlier one can't be applied any more.
func (s *Session) changeGroupInSync(ctx context.Context, b nodes.HeartbeatSummary) error {
	g, err := Group(s.cfg.Viewer.View(), s.record.GetInfo().GetGroup())
	if err != nil {
		return err
	}
	if s.stream.IsGroupLogRolledBack(g) && registry.IsWriter(g, uint64(s.stream.ID)) {
		return nil // it could remove the complete nodes from the set
	}
	unsettled := s.stream.HasPendingChange()
	wanted, differs := groups.ReportedInSyncSet(g, uint64(s.stream.ID), b.Group)
	if !unsettled && (!differs || b.Group.Version != g.Version || b.Group.Epoch != g.Epoch || !registry.IsWriter(g, uint64(s.stream.ID))) {
		return nil
	}
	end, err := s.stream.BeginInSyncChange()
	if err != nil {
		return err
	}
	_, err = s.cfg.Proposer.Propose(ctx, state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP,
		Payload: &storagepb.ChangeGroup{Name: g.Name, Version: b.Group.Version, Change: &storagepb.ChangeGroup_SetInSync{
			SetInSync: &storagepb.SetGroupInSync{NodeIds: wanted, Incarnation: uint64(s.stream.Incarnation)},
		}},
		PlannedTerm: s.cfg.Tracker.term,
	})
	known := err == nil || groups.IsDefiniteRefusal(err)
	end(known)
	if !known {
		return err
	}
	if err != nil {
		s.log.Warn("a change of the group's in-sync set was refused", "group", g.Name, "error", err)
	}
	return nil
}

// withholdWriterLeaseDuringRegistration blocks renewal of the group writer's lease while a member
// registers with a different data folder. If the lease has already expired, it records that in
// cmd.UnleasedGroupVersion. The caller must call release with the registration's error.
func (s *Session) withholdWriterLeaseDuringRegistration(cmd *storagepb.RegisterNode) (release func(error)) {
	view := s.cfg.Viewer.View()
	g, err := Group(view, cmd.GetInfo().GetGroup())
	writer := metasrv.NodeID(g.GetWriterNodeId())
	if err != nil || writer == 0 || view.ClusterVersion() < registry.DetachedStorageMinVersion {
		return func(error) {}
	}
	if s.cfg.Tracker.WithholdWriterLease(writer).Before(time.Now()) {
		cmd.UnleasedGroupVersion = g.Version
	}
	return func(err error) {
		if errors.Is(err, metasrv.ErrOutcomeUnknown) && cmd.UnleasedGroupVersion != 0 {
			s.cfg.Tracker.recordUnknownOutcome(writer) // the command may still be executed
		}
		s.cfg.Tracker.ResumeWriterLease(writer)
	}
}

// warnOfUnelectedWriter warns, once for each epoch, if a node that wasn't elected reports itself as
// the writer.
func (s *Session) warnOfUnelectedWriter(b nodes.HeartbeatSummary, status *metasrvpb.GroupStatus) {
	if !b.Group.Leads || status.GetWriter().GetId() == uint64(s.stream.ID) || s.warnedEpoch == status.GetEpoch()+1 {
		return
	}
	s.warnedEpoch = status.GetEpoch() + 1
	s.log.Warn("the node reports itself as the writer of its group, but was not elected. It is told not to write",
		"group", status.GetName(), "claimed_epoch", b.Group.Epoch, "epoch", status.GetEpoch(), "writer_node_id", status.GetWriter().GetId())
}

// pushGroupStatus returns an unsolicited response with the new group status, or nil if the group is
// unchanged. It also repeats a decision that has run out of time.
func (s *Session) pushGroupStatus(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if !s.stream.GroupChanged() && (!s.interrupted || s.hasNewer()) {
		return nil, nil
	}
	status, err := s.groupResponse(ctx, s.lastBeat, false)
	if err != nil || status == nil {
		return nil, err
	}
	resp := s.newResponse(s.lastBeat)
	resp.Group = status
	return resp, nil
}
