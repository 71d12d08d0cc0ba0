package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/greptime"
	"github.com/metasrv/metasrv/server/internal/member"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// interceptor handles each RPC before and after its service. It refuses requests that this member
// must not answer, and fills the response headers. It converts errors to gRPC statuses, and panics
// to errors. It also measures and logs.
type interceptor struct {
	*services
	metrics *rpcMetrics
	// limiter is nil if clients have no limits.
	limiter *admit.Limiter
	// codec decodes requests.
	codec encoding.CodecV2
}

func (i *interceptor) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	started := time.Now()
	method, early := greptime.NativeMethod(info.FullMethod)
	ctx = i.gate.WithCall(ctx, method)
	resp, caller, err := i.answer(ctx, method, early, req, handler)
	forwarded := early && errors.Is(err, metasrv.ErrNotLeader)
	if forwarded {
		resp, err = i.forwarder.Forward(ctx, info.FullMethod, req.(proto.Message), err)
	}
	err = i.redirect(ctx, method, err)
	if !forwarded || err != nil { // the metasrv leader audits what it answers
		i.auditor.Record(ctx, method, caller, req, err)
	}
	return i.respond(ctx, info.FullMethod, started, resp, err)
}

// respond measures and logs an answered call. It returns the response or the error in the form that
// the caller understands.
func (i *interceptor) respond(ctx context.Context, fullMethod string, started time.Time, resp any, err error) (any, error) {
	method, early := greptime.NativeMethod(fullMethod)
	s := i.finish(ctx, method, started, err)
	switch {
	case s == nil:
		return resp, nil
	case early:
		return i.forwarder.ErrorResponse(method, s, i.header())
	}
	return nil, s.Err()
}

func (i *interceptor) answer(
	ctx context.Context, method string, early bool, req any, handler grpc.UnaryHandler,
) (resp any, caller auth.Caller, err error) {
	defer recovered(&err)
	end, err := i.limiter.Begin(ctx, method, false)
	if err != nil {
		return nil, caller, i.elsewhere(err)
	}
	defer end()
	if caller, err = i.admitCaller(ctx, method); err != nil {
		return nil, caller, err
	}
	if c := access.CallOf(ctx); c != nil {
		c.Caller = caller
	}
	if spec := rpcspec.Of(method); spec.Native {
		if err := i.admit(spec, early, req); err != nil {
			return nil, caller, err
		}
	}
	if resp, err = handler(ctx, req); err == nil {
		i.complete(resp)
	}
	return resp, caller, err
}

// elsewhere changes the error OVERLOADED of a full follower to NOT_READY. After OVERLOADED, clients
// ask the same member again. After NOT_READY, they ask another member.
func (i *interceptor) elsewhere(err error) error {
	if i.member.OtherLeader() == nil {
		return err
	}
	return metasrv.ErrNotReady.With("%v", err)
}

// admitCaller returns the caller of a method. It returns an error if the caller may not call the
// method, or calls too often. Refused calls count, too.
func (i *interceptor) admitCaller(ctx context.Context, method string) (auth.Caller, error) {
	caller, err := i.gate.Authorize(ctx, method, access.CredentialOf(ctx))
	if tooMany := i.limiter.CheckRate(ctx, method, caller); tooMany != nil {
		return caller, tooMany
	}
	return caller, err
}

func (i *interceptor) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	started := time.Now()
	method, early := greptime.NativeMethod(info.FullMethod)
	ctx, cancel := member.CancelWith(ss.Context(), i.member.Shutdown().Ending)
	defer cancel()

	open := i.metrics.openStreams.WithLabelValues(method)
	open.Inc()
	defer open.Dec()

	spec := rpcspec.Of(method)
	caller, err := func() (caller auth.Caller, err error) {
		defer recovered(&err)
		end, err := i.limiter.Begin(ctx, method, true)
		if err != nil {
			return caller, i.elsewhere(err)
		}
		defer end()
		if caller, err = i.admitCaller(ctx, method); err != nil {
			return caller, err
		}
		leave, err := i.limiter.AddStream(ctx, method, caller)
		if err != nil {
			return caller, i.elsewhere(err)
		}
		defer leave()
		admitted := &stream{ServerStream: ss, ctx: ctx, interceptor: i, spec: spec, early: early, foreign: !spec.Native, single: !info.IsClientStream}
		return caller, i.gate.ServeStream(srv, admitted, method, handler)
	}()
	if ctx.Err() != nil && (errors.Is(err, context.Canceled) || status.Code(err) == codes.Canceled) {
		err = context.Cause(ctx)
	}
	err = i.redirect(ss.Context(), method, err)
	i.auditor.Record(ss.Context(), method, caller, nil, err)
	s := i.finish(ss.Context(), method, started, err)
	switch {
	case s == nil:
		return nil
	case early:
		resp, err := i.forwarder.ErrorResponse(method, s, i.header())
		if err != nil {
			return err
		}
		return ss.SendMsg(resp)
	}
	return s.Err()
}

// admit returns an error if this member must not answer the request. It ignores the cluster id of
// early clients. They take the id from their own configuration, where it doesn't identify this
// cluster.
func (i *interceptor) admit(spec *rpcspec.Spec, early bool, req any) error {
	header := requestHeader(req)
	if !early {
		if err := i.member.CheckCluster(header); err != nil {
			return err
		}
	}
	if beat, is := req.(*metasrvpb.HeartbeatRequest); is {
		i.member.Reach().RecordCall(beat.GetPeer().GetId(), 0)
	}
	switch {
	case spec.Err != nil:
		return metasrv.ErrPermissionDenied.With("the RPC is not declared correctly: %v", spec.Err)
	case spec.IsWrite():
		return i.member.AdmitWrite(header)
	case spec.IsHeartbeat():
		return i.member.RequireLeader()
	}
	return nil
}

// requestHeader returns the header of a request, or nil if it has none.
func requestHeader(req any) *metasrvpb.RequestHeader {
	if r, ok := req.(interface {
		GetHeader() *metasrvpb.RequestHeader
	}); ok {
		return r.GetHeader()
	}
	return nil
}

// header returns the header fields that all responses of this member share.
func (i *interceptor) header() *metasrvpb.ResponseHeader {
	h := &metasrvpb.ResponseHeader{}
	i.member.FillHeader(h)
	return h
}

// complete fills the header of a response. The handler has set only the revision.
func (i *interceptor) complete(resp any) {
	m, ok := resp.(interface {
		proto.Message
		GetHeader() *metasrvpb.ResponseHeader
	})
	if !ok {
		return
	}
	h := m.GetHeader()
	if h == nil {
		h = &metasrvpb.ResponseHeader{}
		respond.SetHeader(m, h)
	}
	i.member.FillHeader(h)
}

// finish measures and logs an answered RPC. It returns the status of err, or nil if err is nil.
func (i *interceptor) finish(ctx context.Context, method string, started time.Time, err error) *status.Status {
	var s *status.Status
	if err != nil {
		s = rpcerr.Status(err, i.member.OtherLeader())
	}
	elapsed := time.Since(started)
	i.metrics.observe(method, s.Code(), elapsed)
	if err != nil {
		traceError(ctx, s.Code(), err)
	}
	level := slog.LevelDebug
	if rpcerr.IsInternal(s.Code()) {
		level = slog.LevelError
	}
	if s != nil && i.member.Log().Enabled(ctx, level) {
		args := []any{"method", method, "code", s.Code().String(), "error", err, "duration", elapsed}
		if id := traceOf(ctx); id != "" {
			args = append(args, "trace_id", id)
		}
		if p, ok := errors.AsType[*panicError](err); ok {
			args = append(args, "stack", string(p.stack))
		}
		i.member.Log().Log(ctx, level, "request not answered", args...)
	}
	return s
}

// recovered converts a panic of a handler to an error, so that a bad request can't end the member.
func recovered(err *error) {
	if p := recover(); p != nil {
		*err = &panicError{value: p, stack: debug.Stack()}
	}
}

// panicError is a panic of a handler. The stack is logged, but not sent to the caller.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string {
	return fmt.Sprintf("the request made the member panic: %v", e.value)
}

func (e *panicError) Unwrap() error { return metasrv.ErrInternal }

// stream is a server stream that checks its first request and fills the headers of its responses.
type stream struct {
	grpc.ServerStream
	interceptor *interceptor
	ctx         context.Context
	spec        *rpcspec.Spec
	early       bool
	// foreign is set for services of gRPC itself, such as reflection. Their streams need no
	// admission, and end when the client ends them.
	foreign  bool
	admitted bool
	// single says that the client sends only one request.
	single bool
}

// Context returns the context of the stream. It also ends when the member stops.
func (s *stream) Context() context.Context { return s.ctx }

func (s *stream) RecvMsg(m any) error {
	if s.admitted {
		return s.ServerStream.RecvMsg(m)
	}
	if err := s.await(m); err != nil || s.foreign {
		return err
	}
	s.admitted = true
	return s.interceptor.admit(s.spec, s.early, m)
}

// await receives a message into m. If the stream's context ends first, await returns the cause at
// once. gRPC would wait for the client. The receiving goroutine ends after the handler has
// returned.
func (s *stream) await(m any) error {
	received := make(chan error, 1)
	s.interceptor.member.Go(func() { received <- s.receive(m) })
	select {
	case err := <-received:
		return err
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// receive receives a message into m. Heartbeats may be large.
func (s *stream) receive(m any) error {
	if in, ok := grpc.ServerTransportStreamFromContext(s.ServerStream.Context()).(incoming); ok && !s.spec.IsHeartbeat() {
		return s.interceptor.receiveSmall(in, m, s.single)
	}
	return s.ServerStream.RecvMsg(m)
}

func (s *stream) SendMsg(m any) error {
	s.interceptor.complete(m)
	return s.ServerStream.SendMsg(m)
}

// redirect returns the error for a request that this member has refused, or that has ended with
// err. While the member hands the leadership over, redirect waits until it can name the new metasrv
// leader. Clients can then retry there at once.
func (i *interceptor) redirect(ctx context.Context, method string, err error) error {
	if err == nil || i.member.Shutdown().Resigning.Err() == nil {
		return err
	}
	spec := rpcspec.Of(method)
	forLeader := spec.IsWrite() || spec.IsHeartbeat()
	if !errors.Is(err, metasrv.ErrNotLeader) && (!forLeader || !errors.Is(err, metasrv.ErrNotReady)) {
		return err
	}
	select {
	case <-i.member.Shutdown().Ending.Done():
	case <-ctx.Done():
	}
	if i.member.OtherLeader() == nil {
		return err
	}
	return i.member.NotLeaderError()
}
