package heartbeat

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// inGroup reports whether the node is in a group.
func (s *Session) inGroup() bool { return s.isCompared() && s.record.GetInfo().GetGroup() != "" }

// group returns the group's part of the answer to a heartbeat. asks says that changes which this
// heartbeat asks for have not been proposed yet.
//
// It returns nil if there was no decision in time, or if the outcome of a change that the writer
// asked for is unknown. The node then keeps what it knows, and the next heartbeat asks again.
func (s *Session) group(ctx context.Context, b beat, asks bool) (*metasrvpb.GroupStatus, error) {
	if !s.inGroup() || b.repeated {
		return nil, nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, s.cfg.Tracker.cfg.initial.Interval, errLate)
	defer cancel()
	status, err := s.decideGroup(ctx, b, asks)
	switch {
	case err == nil:
		return status, nil
	case ctx.Err() != nil && !errors.Is(context.Cause(ctx), errLate), endsStream(err):
		return nil, err
	}
	s.log.Warn("the status of the group will be decided at the next heartbeat", "group", s.record.GetInfo().GetGroup(), "error", err)
	return nil, nil
}

func (s *Session) decideGroup(ctx context.Context, b beat, asks bool) (*metasrvpb.GroupStatus, error) {
	if asks {
		if err := s.changeGroupInSync(ctx, b); err != nil {
			return nil, err
		}
	}
	lease := s.cfg.Tracker.cfg.lease()
	view, err := s.cfg.Barrier.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.cfg.Dispatcher.reach(ctx, view); err != nil {
		return nil, err
	}
	status, err := s.cfg.Tracker.reconciler.group(s.stream, s.cfg.Viewer, view, b, lease)
	if status != nil {
		s.logClaim(b, status)
	}
	return status, err
}

// changeGroupInSync proposes the in-sync set that the writer reports, if it differs from the
// state's. The proposal names the version that the node knows.
//
// After a proposal with an unknown outcome, it proposes again, even if nothing differs. Once a
// later proposal has an outcome, the earlier one can't be executed any more.
func (s *Session) changeGroupInSync(ctx context.Context, b beat) error {
	g, err := Group(s.cfg.Viewer.View(), s.record.GetInfo().GetGroup())
	if err != nil {
		return err
	}
	unsettled := s.stream.unsettled()
	wanted, differs := inSyncOf(g, uint64(s.stream.id), b.group)
	if !unsettled && (!differs || b.group.Version != g.Version || b.group.Epoch != g.Epoch || !isWriter(g, uint64(s.stream.id))) {
		return nil
	}
	end, err := s.stream.beginChange()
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
	known := err == nil || settles(err)
	end(known)
	if !known {
		return err
	}
	if err != nil {
		s.log.Warn("a change of the group's in-sync set was refused", "group", g.Name, "error", err)
	}
	return nil
}

// settles reports whether an error is the outcome of a CHANGE_GROUP command in the log.
func settles(err error) bool {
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

// inSyncOf returns the in-sync set that a writer reports, and whether it differs from the group's.
// Followers that aren't registered in the group are left out.
func inSyncOf(g *storagepb.GroupRecord, writer uint64, r GroupReport) (wanted []uint64, differs bool) {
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

// holdWriter prepares the registration of a group member with other storage. If no writer of the
// group has a lease, the command says so, and none gets one until release has the outcome.
func (s *Session) holdWriter(cmd *storagepb.RegisterNode) (release func(error)) {
	view := s.cfg.Viewer.View()
	g, err := Group(view, cmd.GetInfo().GetGroup())
	writer := metasrv.NodeID(g.GetWriterNodeId())
	if err != nil || writer == 0 || view.ClusterVersion() < completeSince {
		return func(error) {}
	}
	if s.cfg.Tracker.WithholdWriter(writer).Before(time.Now()) {
		cmd.UnleasedGroupVersion = g.Version
	}
	return func(err error) {
		if errors.Is(err, metasrv.ErrOutcomeUnknown) && cmd.UnleasedGroupVersion != 0 {
			s.cfg.Tracker.leases.loseChange(writer) // the command may still be executed
		}
		s.cfg.Tracker.ReleaseWriter(writer)
	}
}

// logClaim warns, once for each epoch, if a node that wasn't elected reports itself as the writer.
func (s *Session) logClaim(b beat, status *metasrvpb.GroupStatus) {
	if !b.group.Leads || status.GetWriter().GetId() == uint64(s.stream.id) || s.warnedEpoch == status.GetEpoch()+1 {
		return
	}
	s.warnedEpoch = status.GetEpoch() + 1
	s.log.Warn("the node reports itself as the writer of its group, but was not elected. It is told not to write",
		"group", status.GetName(), "claimed_epoch", b.group.Epoch, "epoch", status.GetEpoch(), "writer_node_id", status.GetWriter().GetId())
}

// pushGroup tells the node about its group if the group has changed.
func (s *Session) pushGroup(ctx context.Context) (*metasrvpb.HeartbeatResponse, error) {
	if !s.stream.groupNews() {
		return nil, nil
	}
	status, err := s.group(ctx, s.last, false)
	if err != nil || status == nil {
		return nil, err
	}
	resp := s.answer(s.last)
	resp.Group = status
	return resp, nil
}
