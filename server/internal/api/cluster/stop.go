package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/stops"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/member"
)

const (
	minReservation, maxReservation = time.Second, 24 * time.Hour
	maxHolderBytes                 = 128
)

// CheckStop says what the stop of nodes or members would cost.
func (s *Service) CheckStop(ctx context.Context, req *metasrvpb.CheckStopRequest) (*metasrvpb.CheckStopResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	req.MemberIds = s.member.ResolveIDs(req.MemberIds)
	plan, err := s.monitor.PlanStop(ctx, t, req)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.CheckStopResponse{Header: member.NewResponseHeader(s.member.View()), Verdict: plan.Verdict}, nil
}

// ReserveStop reserves a stop that costs nothing. Of two concurrent calls, one commits, and the
// other checks again.
func (s *Service) ReserveStop(ctx context.Context, req *metasrvpb.ReserveStopRequest) (*metasrvpb.ReserveStopResponse, error) {
	t := s.member.Term()
	switch ms := req.GetDurationMs(); {
	case t == nil:
		return nil, s.member.NotLeaderError()
	case ms < uint64(minReservation.Milliseconds()) || ms > uint64(maxReservation.Milliseconds()):
		return nil, metasrv.InvalidArgument("duration_ms", "is %d ms, but must be from a second to a day", ms)
	case req.GetHolder() == "" || len(req.GetHolder()) > maxHolderBytes:
		return nil, metasrv.InvalidArgument("holder", "has %d bytes, but must have 1 to %d", len(req.GetHolder()), maxHolderBytes)
	}
	req.MemberIds = s.member.ResolveIDs(req.MemberIds)
	for {
		switch verdict, err := s.tryReserveStop(ctx, t, req); {
		case err == nil:
			return &metasrvpb.ReserveStopResponse{Header: member.NewResponseHeader(s.member.View()), Verdict: verdict}, nil
		case !errors.Is(err, metasrv.ErrStopsChanged) && !errors.Is(err, metasrv.ErrConfigurationChanged):
			return nil, err
		}
	}
}

func (s *Service) tryReserveStop(ctx context.Context, t *member.Term, req *metasrvpb.ReserveStopRequest) (*metasrvpb.StopVerdict, error) {
	members := s.member.Status().ConfigurationIndex
	plan, err := s.monitor.PlanStop(ctx, t, req)
	if err != nil {
		return nil, err
	}
	verdict, command := plan.Verdict, &storagepb.StopReservations{Version: plan.Current.Version}
	added := &storagepb.ReleaseStops{NodeIds: slices.Clone(req.NodeIds), MemberIds: slices.Clone(req.MemberIds), Holder: req.Holder}
	for _, stop := range plan.Current.Stops {
		added.NodeIds = slices.DeleteFunc(added.NodeIds, func(id uint64) bool { return stop.MemberId == "" && stop.NodeId == id })
		added.MemberIds = slices.DeleteFunc(added.MemberIds, func(id string) bool { return stop.MemberId == id })
		if !stops.Names(req, stop) {
			command.Stops = append(command.Stops, stop)
		} else if reason := fmt.Sprintf("%q has reserved the same stop", stop.Holder); stop.Holder != req.Holder && !slices.Contains(verdict.Reasons, reason) {
			verdict.Ok, verdict.Reasons = false, append(verdict.Reasons, reason)
		}
	}
	if !verdict.Ok {
		return verdict, nil
	}
	for _, stop := range plan.Wanted {
		stop.Holder, stop.DeadlineMs = req.Holder, uint64(t.Now())+req.DurationMs
		command.Stops = append(command.Stops, stop)
	}
	if err := s.commitStops(ctx, t, command, members); err != nil || len(added.NodeIds) == 0 {
		return verdict, err
	}
	return s.recheckNodes(ctx, t, added, verdict)
}

// commitStops commits reservations while the members have the configuration with the given index.
// So a concurrent removal of a member sees the reservations, or the other way round.
func (s *Service) commitStops(ctx context.Context, t *member.Term, command *storagepb.StopReservations, members uint64) error {
	release, err := s.member.HoldMembers(ctx, members)
	if err != nil {
		return err
	}
	defer release()
	return t.Propose(ctx, storagepb.CommandKind_COMMAND_KIND_RESERVE_STOPS, command)
}

// recheckNodes checks the stop of newly reserved nodes again, because a replica may have been
// removed before the reservation was committed. It returns verdict, or releases them and says no.
func (s *Service) recheckNodes(ctx context.Context, t *member.Term, added *storagepb.ReleaseStops, verdict *metasrvpb.StopVerdict) (*metasrvpb.StopVerdict, error) {
	plan, err := s.monitor.PlanStop(ctx, t, added)
	if err == nil && plan.Verdict.Ok {
		return verdict, nil
	}
	if err = cmp.Or(err, t.Propose(t.Context(), storagepb.CommandKind_COMMAND_KIND_RELEASE_STOPS, added)); err != nil {
		return nil, err
	}
	plan.Verdict.Reservations = verdict.Reservations
	return plan.Verdict, nil
}

// ReleaseStop ends reservations.
func (s *Service) ReleaseStop(ctx context.Context, req *metasrvpb.ReleaseStopRequest) (*metasrvpb.ReleaseStopResponse, error) {
	if len(req.GetNodeIds())+len(req.GetMemberIds()) == 0 {
		return nil, metasrv.InvalidArgument("node_ids", "and member_ids are both empty")
	}
	req.MemberIds = s.member.ResolveIDs(req.MemberIds)
	command, result := &storagepb.ReleaseStops{NodeIds: req.NodeIds, MemberIds: req.MemberIds, Holder: req.Holder}, &storagepb.ReleaseStopsResult{}
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_RELEASE_STOPS, command, result)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.ReleaseStopResponse{Header: h, Released: result.Released}, nil
}
