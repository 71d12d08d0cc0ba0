package pipeline

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/auth"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/access"
	"github.com/metasrv/metasrv/server/internal/respond"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

func (p *Pipeline) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	started := time.Now()
	method, protocol := p.resolve(info.FullMethod)
	ctx = p.Authorizer.WithCall(ctx, method)
	resp, caller, err := p.handle(ctx, method, protocol != nil, req, handler)
	forwarded := protocol != nil && errors.Is(err, metasrv.ErrNotLeader)
	if forwarded {
		resp, err = protocol.Forward(ctx, info.FullMethod, req.(proto.Message), err)
	}
	err = p.redirect(ctx, method, err)
	if !forwarded || err != nil { // the metasrv leader audits the calls that it serves
		p.Auditor.Record(ctx, method, caller, req, err)
	}
	return p.respond(ctx, info.FullMethod, started, resp, err)
}

// respond measures and logs a completed call. It returns the response or the error in the form that
// the caller understands.
func (p *Pipeline) respond(ctx context.Context, fullMethod string, started time.Time, resp any, err error) (any, error) {
	method, protocol := p.resolve(fullMethod)
	s := p.observe(ctx, method, started, err)
	switch {
	case s == nil:
		return resp, nil
	case protocol != nil:
		return protocol.ErrorResponse(method, s, p.header())
	}
	return nil, s.Err()
}

func (p *Pipeline) handle(
	ctx context.Context, method string, foreign bool, req any, handler grpc.UnaryHandler,
) (resp any, caller auth.Caller, err error) {
	defer recoverPanic(&err)
	end, err := p.Limiter.Begin(ctx, method, false)
	if err != nil {
		return nil, caller, p.shedLoad(err)
	}
	defer end()
	if caller, err = p.admitCaller(ctx, method); err != nil {
		return nil, caller, err
	}
	if c := access.CallOf(ctx); c != nil {
		c.Caller = caller
	}
	if spec := rpcspec.Of(method); spec.Native {
		if err := p.checkRequest(spec, foreign, req); err != nil {
			return nil, caller, err
		}
	}
	if resp, err = handler(ctx, req); err == nil {
		p.fillHeader(resp)
	}
	return resp, caller, err
}

// shedLoad changes the error OVERLOADED of a follower to NOT_READY. After OVERLOADED, clients ask
// the same member again. After NOT_READY, they ask another member.
func (p *Pipeline) shedLoad(err error) error {
	if p.Member.OtherLeader() == nil {
		return err
	}
	return metasrv.ErrNotReady.With("%v", err)
}

// admitCaller returns the caller of a method. It returns an error if the caller may not call the
// method, or calls too often. Refused calls count, too.
func (p *Pipeline) admitCaller(ctx context.Context, method string) (auth.Caller, error) {
	caller, err := p.Authorizer.Authorize(ctx, method, access.CredentialOf(ctx))
	if tooMany := p.Limiter.CheckRate(ctx, method, caller); tooMany != nil {
		return caller, tooMany
	}
	return caller, err
}

// checkRequest returns an error if this member must not serve the request. It ignores the cluster
// id of a foreign request, which came by another Protocol. Such clients take the id from their own
// configuration, where it doesn't identify this cluster.
func (p *Pipeline) checkRequest(spec *rpcspec.Spec, foreign bool, req any) error {
	header := requestHeader(req)
	if !foreign {
		if err := p.Member.CheckCluster(header); err != nil {
			return err
		}
	}
	if beat, is := req.(*metasrvpb.HeartbeatRequest); is {
		p.Member.Reach().RecordCall(beat.GetPeer().GetId(), 0)
	}
	switch {
	case spec.Err != nil:
		return metasrv.ErrPermissionDenied.With("the RPC is not declared correctly: %v", spec.Err)
	case spec.IsWrite():
		return p.Member.AdmitWrite(header)
	case spec.IsHeartbeat():
		return p.Member.RequireLeader()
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
func (p *Pipeline) header() *metasrvpb.ResponseHeader {
	h := &metasrvpb.ResponseHeader{}
	p.Member.FillHeader(h)
	return h
}

// fillHeader fills the header of a response. The handler has set only the revision.
func (p *Pipeline) fillHeader(resp any) {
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
	p.Member.FillHeader(h)
}

// observe measures and logs a completed RPC. It returns the status of err, or nil if err is nil.
func (p *Pipeline) observe(ctx context.Context, method string, started time.Time, err error) *status.Status {
	var s *status.Status
	if err != nil {
		s = rpcerr.Status(err, p.Member.OtherLeader())
	}
	elapsed := time.Since(started)
	p.Metrics.observe(method, s.Code(), elapsed)
	if err != nil {
		traceError(ctx, s.Code(), err)
	}
	level := slog.LevelDebug
	if rpcerr.IsInternal(s.Code()) {
		level = slog.LevelError
	}
	if s != nil && p.Member.Log().Enabled(ctx, level) {
		args := []any{"method", method, "code", s.Code().String(), "error", err, "duration", elapsed}
		if id := traceID(ctx); id != "" {
			args = append(args, "trace_id", id)
		}
		if panicked, ok := errors.AsType[*panicError](err); ok {
			args = append(args, "stack", string(panicked.stack))
		}
		p.Member.Log().Log(ctx, level, "request not answered", args...)
	}
	return s
}

// recoverPanic converts a panic of a handler to an error, so that a bad request can't end the
// member.
func recoverPanic(err *error) {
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

// redirect returns the error for a request that this member has refused, or that has ended with
// err. While the member hands the leadership over, redirect waits until it can name the new metasrv
// leader. Clients can then retry there at once.
func (p *Pipeline) redirect(ctx context.Context, method string, err error) error {
	if err == nil || p.Member.Shutdown().Resigning.Err() == nil {
		return err
	}
	spec := rpcspec.Of(method)
	forLeader := spec.IsWrite() || spec.IsHeartbeat()
	if !errors.Is(err, metasrv.ErrNotLeader) && (!forLeader || !errors.Is(err, metasrv.ErrNotReady)) {
		return err
	}
	select {
	case <-p.Member.Shutdown().Ending.Done():
	case <-ctx.Done():
	}
	if p.Member.OtherLeader() == nil {
		return err
	}
	return p.Member.NotLeaderError()
}
