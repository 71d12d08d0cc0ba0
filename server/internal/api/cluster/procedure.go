package cluster

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router/partition"
	"github.com/metasrv/metasrv/scheduler/moves"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/seq"
)

// StartProcedure validates req, picks a target node if none is given, and creates the procedure.
// Each step later rechecks its own preconditions.
func (s *Service) StartProcedure(ctx context.Context, req *metasrvpb.StartProcedureRequest) (*metasrvpb.StartProcedureResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	release, err := s.member.AcquireScanSlot(ctx, admit.MaxConcurrentScans())
	if err != nil {
		return nil, err
	}
	defer release()
	command, err := t.Moves.Start(ctx, req)
	release()
	var result storagepb.ProcedureResult
	var h *metasrvpb.ResponseHeader
	if err != nil {
		h, err = s.member.ResultOfEarlierAttempt(ctx, req.GetHeader(), err, &result)
	} else {
		h, err = s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CREATE_PROCEDURE, command, &result)
	}
	if err != nil {
		return nil, err
	}
	if truncate := req.GetTruncateTable(); truncate != nil && !truncate.NeedsConfirmation && ctx.Err() == nil {
		t.Moves.DetachTruncation(result.GetProcedure())
	}
	out, err := procedureWithProgress(ctx, t, s.member.View(), result.GetProcedure())
	return &metasrvpb.StartProcedureResponse{Header: h, Procedure: out}, err
}

func (s *Service) TruncateTable(ctx context.Context, req *metasrvpb.TruncateTableRequest) (*metasrvpb.TruncateTableResponse, error) {
	resp, err := s.StartProcedure(ctx, &metasrvpb.StartProcedureRequest{
		Header: req.GetHeader(), Reason: req.GetReason(),
		Procedure: &metasrvpb.StartProcedureRequest_TruncateTable{TruncateTable: &metasrvpb.TruncateTable{
			TableName: req.GetTableName(), TableId: req.GetTableId(), NeedsConfirmation: req.GetNeedsConfirmation(),
		}},
	})
	return &metasrvpb.TruncateTableResponse{Header: resp.GetHeader(), Procedure: resp.GetProcedure()}, err
}

func (s *Service) ConfirmTruncation(_ context.Context, req *metasrvpb.ConfirmTruncationRequest) (*metasrvpb.ConfirmTruncationResponse, error) {
	t := s.member.Term()
	if t == nil {
		return nil, s.member.NotLeaderError()
	}
	view := s.member.View()
	r, err := procedure.Get(view, req.GetProcedureId())
	if err != nil {
		return nil, err
	}
	if r.Spec.GetKind() != metasrvpb.ProcedureKind_PROCEDURE_KIND_TRUNCATE_TABLE {
		return nil, metasrv.InvalidArgument("procedure_id", "is %d, which is no truncation", r.Id)
	}
	return &metasrvpb.ConfirmTruncationResponse{
		Header: &metasrvpb.ResponseHeader{Revision: view.Revision()}, Procedure: procedureInfo(view, r), Seal: t.Moves.ConfirmTruncation(r.Id, req.GetSeal()),
	}, nil
}

func (s *Service) ListProcedures(ctx context.Context, req *metasrvpb.ListProceduresRequest) (*metasrvpb.ListProceduresResponse, error) {
	after, err := respond.ParseIDPageToken(req)
	if err != nil {
		return nil, err
	}
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	list, err := proceduresAfter(view, req, after)
	if err != nil {
		return nil, err
	}
	page := s.budget.NewPage(ctx, req.GetLimit()).WithScanRelease(release)
	t := s.member.Term()
	convert := procedureConverter(ctx, t, view.View)
	resp := &metasrvpb.ListProceduresResponse{Header: view.Header()}
	resp.NextPageToken, err = respond.Paginate(page, resp, seq.FromSlice(list),
		func(r *storagepb.ProcedureRecord) error {
			info, err := convert(r)
			if err != nil {
				return err
			}
			return page.Add(info)
		},
		func(r *storagepb.ProcedureRecord) string { return respond.IDPageToken(r.Id) })
	return resp, err
}

// proceduresAfter returns the procedures that match req and whose id exceeds afterID, sorted by id.
func proceduresAfter(view member.ReadView, req *metasrvpb.ListProceduresRequest, afterID uint64) ([]*storagepb.ProcedureRecord, error) {
	known := []iter.Seq2[*storagepb.ProcedureRecord, error]{procedure.Running(view)}
	if req.GetEnded() {
		known = append(known, procedure.Ended(view))
	}
	var list []*storagepb.ProcedureRecord
	for _, records := range known {
		for r, err := range records {
			if err != nil {
				return nil, err
			}
			if r.Id > afterID && matchesProcedureFilter(req, r) {
				list = append(list, r)
			}
		}
	}
	sortProcedures(list) // the ids of running and ended procedures overlap
	return list, nil
}

func matchesProcedureFilter(req *metasrvpb.ListProceduresRequest, r *storagepb.ProcedureRecord) bool {
	regions := slices.Concat([]uint64{r.Spec.RegionId}, r.Spec.Repartition.GetSourceRegionIds(), r.TargetRegionIds)
	return (req.GetRegionId() == 0 || slices.Contains(regions, req.GetRegionId())) &&
		(req.GetNodeId() == 0 || req.GetNodeId() == r.Spec.NodeId || req.GetNodeId() == r.Spec.TargetNodeId) &&
		(req.GetParentId() == 0 || req.GetParentId() == r.Spec.ParentId)
}

func (s *Service) GetProcedure(ctx context.Context, req *metasrvpb.GetProcedureRequest) (*metasrvpb.GetProcedureResponse, error) {
	view, release, err := s.member.BeginLeaderScan(ctx, req.GetHeader())
	if err != nil {
		return nil, err
	}
	defer release()
	r, err := procedure.Get(view, req.GetProcedureId())
	if err != nil {
		return nil, err
	}
	out, err := procedureWithProgress(ctx, s.member.Term(), view.View, r)
	return &metasrvpb.GetProcedureResponse{Header: view.Header(), Procedure: out}, err
}

func (s *Service) CancelProcedure(ctx context.Context, req *metasrvpb.CancelProcedureRequest) (*metasrvpb.CancelProcedureResponse, error) {
	var result storagepb.ProcedureResult
	h, err := s.member.Execute(ctx, req.GetHeader(), storagepb.CommandKind_COMMAND_KIND_CANCEL_PROCEDURE,
		&storagepb.CancelProcedure{Id: req.GetProcedureId(), Reason: req.GetReason(), WallTimeMs: time.Now().UnixMilli()}, &result)
	if err != nil {
		return nil, err
	}
	out, err := procedureWithProgress(ctx, s.member.Term(), s.member.View(), result.GetProcedure())
	return &metasrvpb.CancelProcedureResponse{Header: h, Procedure: out}, err
}

// UndrainNode makes a drained node eligible for replicas again.
func (s *Service) UndrainNode(ctx context.Context, req *metasrvpb.UndrainNodeRequest) (*metasrvpb.UndrainNodeResponse, error) {
	kind, command, err := moves.Undrain(s.member.View(), metasrv.NodeID(req.GetNodeId()))
	if err != nil {
		return nil, err
	}
	r, err := s.member.Submit(ctx, req.GetHeader(), kind, command)
	if err != nil {
		return nil, err
	}
	return &metasrvpb.UndrainNodeResponse{Header: &metasrvpb.ResponseHeader{Revision: r.Revision}}, nil
}

// procedureWithProgress converts r to its API message. Progress is included only on the metasrv
// leader, where t is not nil.
func procedureWithProgress(ctx context.Context, t *member.Term, view state.View, r *storagepb.ProcedureRecord) (*metasrvpb.Procedure, error) {
	return procedureConverter(ctx, t, view)(r)
}

// procedureConverter returns a function that converts procedure records to API messages. It
// includes their progress if t is not nil.
func procedureConverter(ctx context.Context, t *member.Term, view state.View) func(*storagepb.ProcedureRecord) (*metasrvpb.Procedure, error) {
	if t == nil {
		return func(r *storagepb.ProcedureRecord) (*metasrvpb.Procedure, error) { return procedureInfo(view, r), nil }
	}
	addProgress := t.Moves.Progress(ctx, view)
	return func(r *storagepb.ProcedureRecord) (*metasrvpb.Procedure, error) {
		p := procedureInfo(view, r)
		if procedure.HasEnded(r) {
			return p, nil
		}
		return p, addProgress(r, p)
	}
}

// procedureInfo converts r to its API message, without live progress.
func procedureInfo(view state.View, r *storagepb.ProcedureRecord) *metasrvpb.Procedure {
	p := &metasrvpb.Procedure{
		ProcedureId: r.Id, Kind: r.Spec.GetKind(), State: r.State, Step: r.Step,
		RegionId: r.Spec.GetRegionId(), NodeId: r.Spec.GetNodeId(), TargetNodeId: r.Spec.GetTargetNodeId(),
		ReplicaId: r.Spec.GetReplicaId(), TargetReplicaId: r.TargetReplicaId, Replicas: r.Spec.GetReplicas(),
		ParentId: r.Spec.GetParentId(), Reason: r.Spec.GetReason(), Error: r.Error, Attempts: r.Attempts,
		StartedAtMs: r.StartedWallMs, EndedAtMs: r.EndedWallMs,
	}
	table := metasrv.RegionID(p.RegionId).Table()
	if r.Spec.GetTableId() != 0 {
		table = metasrv.TableID(r.Spec.GetTableId())
	}
	if rep := r.Spec.GetRepartition(); rep != nil {
		table, p.SourceRegionIds, p.TargetRegionIds = metasrv.TableID(rep.TableId), rep.SourceRegionIds, r.TargetRegionIds
		if rep.At != nil {
			p.SplitAt = partition.FormatBound(rep.At)
		}
	}
	if stored, err := catalog.GetStoredTable(view, table); err == nil && table != 0 {
		p.TableName = stored.Outline().Name
	}
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		p.ProgressPermille = 1000
	}
	return p
}

func sortProcedures(list []*storagepb.ProcedureRecord) {
	slices.SortFunc(list, func(a, b *storagepb.ProcedureRecord) int { return cmp.Compare(a.Id, b.Id) })
}
