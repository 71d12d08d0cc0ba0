package server

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/admit"
)

// maxRevisionWait limits how long a read waits for its min_revision.
const maxRevisionWait = 5 * time.Second

// reading is the state that answers a read.
type reading struct {
	state.View
	// age is the largest possible age of the state. It is known for some stale reads only.
	age      time.Duration
	ageKnown bool
}

// header returns the header of a response from this state.
func (s reading) header() *metasrvpb.ResponseHeader {
	h := revision(s.View)
	if s.ageKnown {
		h.AgeMs = proto.Uint64(uint64((s.age + time.Millisecond - 1).Milliseconds()))
	}
	return h
}

// read returns the state for a request, at the read level of the request. Every member can do it.
func (s *services) read(ctx context.Context, h *metasrvpb.RequestHeader) (reading, error) {
	return s.readBehind(ctx, h, s.node.ReadBarrier)
}

// readHeard returns the state for a response that also has data from heartbeats. Only the metasrv
// leader has this data. So a linearizable read fails on any other member.
func (s *services) readHeard(ctx context.Context, h *metasrvpb.RequestHeader) (reading, error) {
	if level(h) == metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE {
		if err := s.requireLeader(); err != nil {
			return reading{}, err
		}
	}
	return s.readBehind(ctx, h, s.node.Barrier)
}

func (s *services) readBehind(
	ctx context.Context, h *metasrvpb.RequestHeader, barrier func(context.Context) (state.View, error),
) (reading, error) {
	var r reading
	switch level(h) {
	case metasrvpb.ReadLevel_READ_LEVEL_STALE:
		// The age must be read before the state. Then the state can only be newer than the age
		// says.
		r.age, r.ageKnown = s.node.Age()
		r.View = s.node.View()
	case metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE:
		var err error
		if r.View, err = barrier(ctx); err != nil {
			return r, err
		}
	default:
		return r, metasrv.InvalidArgument("header.read_level", "%d is not a read level", h.GetReadLevel())
	}
	if r.Revision() < h.GetMinRevision() {
		var err error
		if r.View, err = s.waitRevision(ctx, h.GetMinRevision()); err != nil {
			return r, err
		}
	}
	return r, s.gate.checkView(r.View)
}

// level returns the read level of a request. Without an explicit level, a request with a
// min_revision is a stale read, and any other request is linearizable.
func level(h *metasrvpb.RequestHeader) metasrvpb.ReadLevel {
	switch {
	case h.GetReadLevel() != metasrvpb.ReadLevel_READ_LEVEL_UNSPECIFIED:
		return h.GetReadLevel()
	case h.GetMinRevision() > 0:
		return metasrvpb.ReadLevel_READ_LEVEL_STALE
	}
	return metasrvpb.ReadLevel_READ_LEVEL_LINEARIZABLE
}

func (s *services) waitRevision(ctx context.Context, revision uint64) (state.View, error) {
	ctx, unlink := endWith(ctx, s.stop.ending)
	defer unlink()
	bounded, cancel := context.WithTimeout(ctx, maxRevisionWait)
	defer cancel()
	view, err := s.node.WaitRevision(bounded, revision)
	if errors.Is(err, context.Canceled) {
		return nil, context.Cause(ctx)
	}
	if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return nil, metasrv.ErrNotReady.With("member %s is at revision %d and did not reach %d within %s",
			s.memberID, s.node.View().Revision(), revision, maxRevisionWait)
	}
	return view, err
}

// revision returns a response header with the revision of a view.
func revision(view state.View) *metasrvpb.ResponseHeader {
	return &metasrvpb.ResponseHeader{Revision: view.Revision()}
}

// commandID returns the id under which the state remembers the result of a request. It returns nil
// if the request has no id.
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

// enterSurvey waits for a place among the calls of the method that ctx belongs to.
func (s *services) enterSurvey(ctx context.Context, most int) (leave func(), err error) {
	method, _ := grpc.Method(ctx)
	return s.surveys.Acquire(ctx, method, most)
}

// survey is like readHeard, but it also waits for a place. Without an error, the caller must call
// leave.
func (s *services) survey(ctx context.Context, h *metasrvpb.RequestHeader) (view reading, leave func(), err error) {
	if view, err = s.readHeard(ctx, h); err == nil {
		leave, err = s.surveyAfter(ctx, &view)
	}
	return view, leave, err
}

// surveyAfter waits for a place after a read, so a slow read holds no place. It replaces the view
// by the present one, because an old view keeps old pages in memory while the call waits.
func (s *services) surveyAfter(ctx context.Context, view *reading) (leave func(), err error) {
	view.View = nil
	if leave, err = s.enterSurvey(ctx, admit.MaxScans()); err != nil {
		return nil, err
	}
	if view.ageKnown {
		view.age, view.ageKnown = s.node.Age()
	}
	view.View = s.node.View()
	return leave, nil
}
