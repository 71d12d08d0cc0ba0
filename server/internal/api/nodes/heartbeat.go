package nodes

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/router"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/reach"
)

// Backend is the subset of member.Member that this package uses.
type Backend interface {
	state.Proposer
	state.Viewer
	state.Barrier
	BeginLeaderScan(ctx context.Context, h *metasrvpb.RequestHeader) (view member.ReadView, release func(), err error)
	Execute(ctx context.Context, h *metasrvpb.RequestHeader, kind storagepb.CommandKind, command, result proto.Message) (*metasrvpb.ResponseHeader, error)
	Go(f func())
	Leader() (*storagepb.MemberRecord, bool)
	Log() *slog.Logger
	MembersChanged() <-chan struct{}
	NotLeaderError() error
	Reachability() *reach.Tracker
	Term() *member.Term
}

// Service implements the Heartbeat gRPC service, with one heartbeat.Session per stream.
type Service struct {
	metasrvpb.UnimplementedHeartbeatServer
	member  Backend
	slots   *heartbeat.Slots
	metrics *Metrics
	// expectsHandshake is true if a stream may start with requests that have no node id, as in the
	// GreptimeDB protocol.
	expectsHandshake bool
}

// New returns the Heartbeat service.
func New(m Backend, slots *heartbeat.Slots, metrics *Metrics) *Service {
	return &Service{member: m, slots: slots, metrics: metrics}
}

// WithGreptimeHandshake returns a copy of the service for nodes of the GreptimeDB protocol.
func (s *Service) WithGreptimeHandshake() *Service {
	c := *s
	c.expectsHandshake = true
	return &c
}

// AskLeader returns the gRPC address of the metasrv leader. It can be called on any member.
func (s *Service) AskLeader(_ context.Context, req *metasrvpb.AskLeaderRequest) (*metasrvpb.AskLeaderResponse, error) {
	s.member.Reachability().RecordCall(req.GetHeader().GetMemberId(), 0)
	resp := &metasrvpb.AskLeaderResponse{Header: member.NewResponseHeader(s.member.View())}
	if record, ok := s.member.Leader(); ok && record.GetGrpcAddr() != "" {
		resp.Leader = &metasrvpb.Peer{Addr: record.GetGrpcAddr()}
	}
	return resp, nil
}

// Heartbeat serves the heartbeat stream of one node. It returns when the stream closes, the node
// opens a new stream, or this member loses leadership.
func (s *Service) Heartbeat(stream grpc.BidiStreamingServer[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse]) error {
	req, err := stream.Recv()
	if err != nil {
		return ignoreEOF(err)
	}
	t := s.member.Term()
	if t == nil {
		return s.member.NotLeaderError()
	}
	if s.expectsHandshake {
		if req, err = s.handshake(stream, req); err != nil {
			return ignoreEOF(err)
		}
	}
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	defer context.AfterFunc(t.Context(), func() { cancel(context.Cause(t.Context())) })()

	inbox := newHeartbeatInbox()
	session := heartbeat.NewSession(heartbeat.SessionConfig{
		Tracker: t.Tracker, Proposer: s.member, Viewer: s.member, Barrier: s.member, Dispatcher: t.Dispatcher, Logger: s.member.Log(),
		Turns: s.slots, Newer: inbox.hasRequest, LastCompleteReplica: s.lastCompleteReplica,
	})
	defer session.Close()
	n := nodeStream{Service: s, term: t, session: session, stream: stream}
	s.member.Go(func() { inbox.receiveLoop(ctx, stream.Recv) })
	err = n.serve(ctx, req, inbox)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// handshake acknowledges requests until one contains a node id, and returns that request.
// GreptimeDB nodes start with a header-only request and wait for its response.
func (s *Service) handshake(
	stream grpc.BidiStreamingServer[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse], req *metasrvpb.HeartbeatRequest,
) (*metasrvpb.HeartbeatRequest, error) {
	for req.GetPeer() == nil {
		if err := stream.Send(&metasrvpb.HeartbeatResponse{Header: member.NewResponseHeader(s.member.View())}); err != nil {
			return nil, err
		}
		var err error
		if req, err = stream.Recv(); err != nil {
			return nil, err
		}
	}
	return req, nil
}

// minPushInterval is the minimum interval between unsolicited responses. Changes within the
// interval are batched.
const minPushInterval = 50 * time.Millisecond

// nodeStream is the heartbeat stream of one node.
type nodeStream struct {
	*Service
	term    *member.Term
	session *heartbeat.Session
	stream  grpc.BidiStreamingServer[metasrvpb.HeartbeatRequest, metasrvpb.HeartbeatResponse]
}

// serve handles the node's heartbeats, starting with the request that was already received. Between
// heartbeats it pushes new instructions and leases.
func (n *nodeStream) serve(ctx context.Context, first *metasrvpb.HeartbeatRequest, inbox *heartbeatInbox) error {
	var pause <-chan time.Time // set for minPushInterval after a push
	members := n.member.MembersChanged()
	err := n.handleHeartbeat(ctx, first)
	for err == nil {
		wake := n.session.Wake()
		if pause != nil {
			wake = nil
		}
		select {
		case r := <-inbox.queue:
			if r.err != nil {
				return ignoreEOF(r.err)
			}
			inbox.release(r)
			err = n.handleHeartbeat(ctx, r.request)
		case <-wake:
			err = n.respond(func() (*metasrvpb.HeartbeatResponse, error) { return n.session.Push(ctx) })
			pause = time.After(minPushInterval * time.Duration(n.session.Slowdown()))
		case <-members:
			members = n.member.MembersChanged()
			err = n.respond(func() (*metasrvpb.HeartbeatResponse, error) { return n.session.HeaderOnlyResponse(), nil })
		case <-pause:
			pause = nil
		case <-n.session.Replaced():
			return metasrv.ErrStreamReplaced.With("node %s opened another stream", n.session.NodeID())
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return err
}

// handleHeartbeat processes one heartbeat and sends the response.
func (n *nodeStream) handleHeartbeat(ctx context.Context, req *metasrvpb.HeartbeatRequest) error {
	defer n.metrics.observeLatency(time.Now())
	node := cmp.Or(uint64(n.session.NodeID()), req.GetPeer().GetId())
	n.member.Reachability().RecordCall(node, 1)
	defer n.member.Reachability().RecordCall(node, -1)
	discardUnknownFields(req.GetNode())
	discardUnknownFields(req.GetPeer())
	return n.respond(func() (*metasrvpb.HeartbeatResponse, error) {
		demand := req.GetDemand()
		resp, err := n.session.HandleBeat(ctx, req)
		if err != nil {
			return nil, err
		}
		shares := n.term.Limits.Exchange(n.session.NodeID(), demand, n.term.Interval()*time.Duration(n.session.Slowdown()), time.Now())
		if resp != nil {
			resp.LimitShares = shares
		}
		return resp, nil
	})
}

// respond calls build and sends the result, unless it is nil.
//
// Only build runs as part of the leadership term, because ending a term waits for the term's work.
// If Send were included, a node that stops reading could block this member from starting its next
// term.
func (n *nodeStream) respond(build func() (*metasrvpb.HeartbeatResponse, error)) error {
	if !n.term.BeginRequest() {
		return n.member.NotLeaderError()
	}
	resp, err := build()
	n.term.EndRequest()
	if err != nil || resp == nil {
		return err
	}
	if resp.GetFullReportWanted() {
		n.metrics.FullAsked.Add(1)
	}
	view := n.member.View()
	resp.Header, resp.WallTimeMs, resp.SchemasUnsettled = member.NewResponseHeader(view), time.Now().UnixMilli(), router.HasUnreconciledTables(view)
	return n.stream.Send(resp)
}

// discardUnknownFields strips unknown protobuf fields from m. Newer nodes may send such fields,
// which must not enter the raft log.
func discardUnknownFields(m proto.Message) {
	if !m.ProtoReflect().IsValid() || state.CheckNoUnknownFields(m) == nil {
		return
	}
	b, err := proto.Marshal(m)
	if err == nil {
		err = proto.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(b, m)
	}
	if err != nil {
		proto.Reset(m)
	}
}

// ignoreEOF maps io.EOF, a normal close by the client, to nil.
func ignoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
