package heartbeat

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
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
func (s *Session) groupResponse(ctx context.Context, b heartbeatSummary, proposeChanges bool) (*metasrvpb.GroupStatus, error) {
	if !s.inGroup() || b.duplicate {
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

func (s *Session) decideGroupAfterBarrier(ctx context.Context, b heartbeatSummary, proposeChanges bool) (*metasrvpb.GroupStatus, error) {
	if proposeChanges {
		if err := s.changeGroupInSync(ctx, b); err != nil {
			return nil, err
		}
	}
	lease := s.cfg.Tracker.cfg.lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Dispatcher.catchUp(ctx, view); err != nil {
		return nil, err
	}
	status, err := s.cfg.Tracker.reconciler.decideGroupStatus(s.stream, s.cfg.Viewer, view, b, lease)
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
func (s *Session) changeGroupInSync(ctx context.Context, b heartbeatSummary) error {
	g, err := Group(s.cfg.Viewer.View(), s.record.GetInfo().GetGroup())
	if err != nil {
		return err
	}
	if s.stream.isGroupLogRolledBack(g) && isWriter(g, uint64(s.stream.id)) {
		return nil // it could remove the complete nodes from the set
	}
	unsettled := s.stream.hasPendingChange()
	wanted, differs := reportedInSyncSet(g, uint64(s.stream.id), b.group)
	if !unsettled && (!differs || b.group.Version != g.Version || b.group.Epoch != g.Epoch || !isWriter(g, uint64(s.stream.id))) {
		return nil
	}
	end, err := s.stream.beginInSyncChange()
	if err != nil {
		return err
	}
	_, err = s.cfg.Proposer.Propose(ctx, state.Proposal{
		Kind: storagepb.CommandKind_COMMAND_KIND_CHANGE_GROUP,
		Payload: &storagepb.ChangeGroup{Name: g.Name, Version: b.group.Version, Change: &storagepb.ChangeGroup_SetInSync{
			SetInSync: &storagepb.SetGroupInSync{NodeIds: wanted, Incarnation: uint64(s.stream.incarnation)},
		}},
		PlannedTerm: s.cfg.Tracker.term,
	})
	known := err == nil || isDefiniteRefusal(err)
	end(known)
	if !known {
		return err
	}
	if err != nil {
		s.log.Warn("a change of the group's in-sync set was refused", "group", g.Name, "error", err)
	}
	return nil
}

// isDefiniteRefusal reports whether err means that the state machine rejected a CHANGE_GROUP
// command, as opposed to an unknown outcome.
func isDefiniteRefusal(err error) bool {
	for _, refusal := range []error{
		metasrv.ErrGroupChanged, metasrv.ErrGroupNotFound, metasrv.ErrNodeNotInGroup, metasrv.ErrNodeNotFound,
		metasrv.ErrStaleIncarnation, metasrv.ErrInvalidArgument,
	} {
		if errors.Is(err, refusal) {
			return true
		}
	}
	return false
}

// reportedInSyncSet returns the in-sync set that a writer reports, and whether it differs from the
// group's. Followers that aren't registered in the group are left out.
func reportedInSyncSet(g *storagepb.GroupRecord, writer uint64, r GroupReport) (wanted []uint64, differs bool) {
	if !r.Leads {
		return nil, false
	}
	wanted = append(wanted, writer)
	for _, f := range r.Followers {
		id := f.GetPeer().GetId()
		if f.GetInSync() && !f.GetIsLearner() && memberOf(g, id) != nil && !slices.Contains(wanted, id) {
			wanted = append(wanted, id)
		}
	}
	for _, m := range g.Members {
		differs = differs || m.InSync != slices.Contains(wanted, m.NodeId) || m.CompleteStorageGeneration != nil
	}
	return wanted, differs
}

// withholdWriterLeaseDuringRegistration blocks renewal of the group writer's lease while a member
// registers with a different data folder. If the lease has already expired, it records that in
// cmd.UnleasedGroupVersion. The caller must call release with the registration's error.
func (s *Session) withholdWriterLeaseDuringRegistration(cmd *storagepb.RegisterNode) (release func(error)) {
	view := s.cfg.Viewer.View()
	g, err := Group(view, cmd.GetInfo().GetGroup())
	writer := metasrv.NodeID(g.GetWriterNodeId())
	if err != nil || writer == 0 || view.ClusterVersion() < detachedStorageMinVersion {
		return func(error) {}
	}
	if s.cfg.Tracker.WithholdWriterLease(writer).Before(time.Now()) {
		cmd.UnleasedGroupVersion = g.Version
	}
	return func(err error) {
		if errors.Is(err, metasrv.ErrOutcomeUnknown) && cmd.UnleasedGroupVersion != 0 {
			s.cfg.Tracker.leases.recordUnknownOutcome(writer) // the command may still be executed
		}
		s.cfg.Tracker.ResumeWriterLease(writer)
	}
}

// warnOfUnelectedWriter warns, once for each epoch, if a node that wasn't elected reports itself as
// the writer.
func (s *Session) warnOfUnelectedWriter(b heartbeatSummary, status *metasrvpb.GroupStatus) {
	if !b.group.Leads || status.GetWriter().GetId() == uint64(s.stream.id) || s.warnedEpoch == status.GetEpoch()+1 {
		return
	}
	s.warnedEpoch = status.GetEpoch() + 1
	s.log.Warn("the node reports itself as the writer of its group, but was not elected. It is told not to write",
		"group", status.GetName(), "claimed_epoch", b.group.Epoch, "epoch", status.GetEpoch(), "writer_node_id", status.GetWriter().GetId())
}

// pushGroupStatus returns an unsolicited response with the new group status, or nil if the group is
// unchanged. It also repeats a decision that has run out of time.
func (s *Session) pushGroupStatus(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if !s.stream.groupChanged() && (!s.interrupted || s.hasNewer()) {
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
