package member

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/access"
)

// Execute is like Submit, but decodes the command's result into result and returns a response
// header.
func (m *Member) Execute(
	ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message,
) (*metasrvpb.ResponseHeader, error) {
	r, err := m.Submit(ctx, h, kind, command)
	if err != nil {
		return nil, err
	}
	if err := r.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("result of %s: %v", kind, err)
	}
	return &metasrvpb.ResponseHeader{Revision: r.Revision}, nil
}

// Submit proposes command and waits until it is applied. The request id in h, if any, deduplicates
// retries.
func (m *Member) Submit(
	ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command proto.Message,
) (state.Result, error) {
	id, err := commandID(h)
	if err != nil {
		return state.Result{}, err
	}
	p := state.Proposal{Kind: kind, Payload: command, ID: id}
	if t, reason := m.Term(), access.CallerReason(ctx); t != nil && reason != "" {
		return t.Events.WithReason(reason, func() (state.Result, error) { return m.Propose(ctx, p) })
	}
	return m.Propose(ctx, p)
}

// ResultOfEarlierAttempt looks up the result of an earlier attempt with the same request id, and
// decodes it into result. If no earlier attempt was applied, it returns checkErr.
//
// Call it when a check fails before the proposal, because a retry can fail on the effects of its
// own first attempt.
func (m *Member) ResultOfEarlierAttempt(ctx context.Context, h *metasrvpb.RequestHeader, checkErr error, result proto.Message) (*metasrvpb.ResponseHeader, error) {
	id, err := commandID(h)
	if err != nil || id == nil {
		return nil, checkErr
	}
	view, err := m.Barrier(ctx)
	if err != nil {
		return nil, err
	}
	first, err := machine.CachedResult(view, id)
	switch {
	case err != nil:
		return nil, err
	case first == nil:
		return nil, checkErr
	}
	r, err := machine.ResultOf(first)
	if err != nil {
		return nil, err
	}
	if err := r.Decode(result); err != nil {
		return nil, metasrv.ErrInternal.With("remembered result: %v", err)
	}
	return &metasrvpb.ResponseHeader{Revision: r.Revision}, nil
}

// commandID validates the request id in h and converts it to the command's deduplication key. It
// returns nil if h has no request id.
func commandID(h *metasrvpb.RequestHeader) (*storagepb.CommandId, error) {
	id := h.GetRequestId()
	switch {
	case id == nil:
		return nil, nil
	case id.GetSession() == 0:
		return nil, metasrv.InvalidArgument("header.request_id.session", "is 0; open one with Cluster.OpenSession")
	case id.GetSequence() == 0:
		return nil, metasrv.InvalidArgument("header.request_id.sequence", "is 0, sequences begin with 1")
	case id.GetAcknowledged() >= id.GetSequence():
		return nil, metasrv.InvalidArgument("header.request_id.acknowledged",
			"is %d, not below the request's own sequence %d", id.GetAcknowledged(), id.GetSequence())
	}
	return &storagepb.CommandId{
		Session: id.GetSession(), Sequence: id.GetSequence(), Acknowledged: id.GetAcknowledged(),
	}, nil
}
