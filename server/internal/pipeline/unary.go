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

func (p *Pipeline) interceptUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	started := time.Now()
	method, protocol := p.resolveMethod(info.FullMethod)
	ctx = p.Authorizer.WithCallInfo(ctx, method)
	resp, caller, err := p.admitAndHandle(ctx, method, protocol != nil, req, handler)
	forwarded := protocol != nil && errors.Is(err, metasrv.ErrNotLeader)
	if forwarded {
		resp, err = protocol.Forward(ctx, info.FullMethod, req.(proto.Message), err)
	}
	err = p.redirectAfterLeaderTransfer(ctx, method, err)
	if !forwarded || err != nil { // the metasrv leader audits the calls that it serves
		p.Auditor.Record(ctx, method, caller, req, err)
	}
	return p.finishUnary(ctx, info.FullMethod, started, resp, err)
}

// finishUnary records metrics and logs for a finished call. It returns resp, or err converted for
// the caller's protocol.
func (p *Pipeline) finishUnary(ctx context.Context, fullMethod string, started time.Time, resp any, err error) (any, error) {
	method, protocol := p.resolveMethod(fullMethod)
	s := p.recordOutcome(ctx, method, started, err)
	switch {
	case s == nil:
		return resp, nil
	case protocol != nil:
		return protocol.ErrorResponse(method, s, p.newHeader())
	}
	return nil, s.Err()
}

func (p *Pipeline) admitAndHandle(
	ctx context.Context, method string, compatProtocol bool, req any, handler grpc.UnaryHandler,
) (resp any, caller auth.Caller, err error) {
	defer recoverPanic(&err)
	end, err := p.Limiter.Admit(ctx, method, false)
	if err != nil {
		return nil, caller, p.toNotReadyOnFollower(err)
	}
	defer end()
	if caller, err = p.admitCaller(ctx, method); err != nil {
		return nil, caller, err
	}
	if c := access.CallInfoFromContext(ctx); c != nil {
		c.Caller = caller
	}
	if spec := rpcspec.Of(method); spec.Native {
		if err := p.checkRequest(spec, compatProtocol, req); err != nil {
			return nil, caller, err
		}
	}
	if resp, err = handler(ctx, req); err == nil {
		p.fillHeader(resp)
	}
	return resp, caller, err
}

// toNotReadyOnFollower converts an overload error to ErrNotReady if this member is a follower.
// Clients respond to ErrNotReady by trying another member, but to ErrOverloaded by retrying the
// same member.
func (p *Pipeline) toNotReadyOnFollower(err error) error {
	if p.Member.RemoteLeader() == nil {
		return err
	}
	return metasrv.ErrNotReady.With("%v", err)
}

// admitCaller authorizes the call and applies the per-caller rate limit. Denied calls also count
// against the rate limit.
func (p *Pipeline) admitCaller(ctx context.Context, method string) (auth.Caller, error) {
	caller, err := p.Authorizer.Authorize(ctx, method, access.CredentialOf(ctx))
	if tooMany := p.Limiter.CheckRate(ctx, method, caller); tooMany != nil {
		return caller, tooMany
	}
	return caller, err
}

// resolveCaller calls ResolveTicket, and audits an invalid ticket. A failed lookup is not the
// sender's fault, and neither is the revoked ticket of a cancelled call.
func (p *Pipeline) resolveCaller(ctx context.Context, method string) (context.Context, error) {
	ctx, err := p.ResolveTicket(ctx)
	if errors.Is(err, metasrv.ErrUnauthenticated) && ctx.Err() == nil {
		err = p.refuse(ctx, method, auth.Caller{}, err)
	}
	return ctx, err
}

// refuse audits a call that has failed before its request was read, and counts it against the rate
// limit. It returns the error for the caller.
func (p *Pipeline) refuse(ctx context.Context, method string, caller auth.Caller, err error) error {
	if tooMany := p.Limiter.CheckRate(ctx, method, caller); tooMany != nil {
		err = tooMany
	}
	p.Auditor.Record(ctx, method, caller, nil, err)
	return err
}

// checkRequest checks the request's cluster id and, where required, that this member is the leader.
// It skips the cluster id for compatibility protocols, whose clients send an unrelated id from
// their own configuration.
func (p *Pipeline) checkRequest(spec *rpcspec.Spec, compatProtocol bool, req any) error {
	header := requestHeader(req)
	beat, isHeartbeat := req.(*metasrvpb.HeartbeatRequest)
	if !compatProtocol {
		if err := p.Member.CheckClusterID(header); err != nil {
			if isHeartbeat {
				p.OnClusterMismatch(beat)
			}
			return err
		}
	}
	if isHeartbeat {
		p.Member.Reachability().RecordCall(beat.GetPeer().GetId(), 0)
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

// newHeader returns a new response header with the fields common to all responses.
func (p *Pipeline) newHeader() *metasrvpb.ResponseHeader {
	h := &metasrvpb.ResponseHeader{}
	p.Member.FillHeader(h)
	return h
}

// fillHeader adds the common fields to the header of resp. Handlers set only the revision.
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

// recordOutcome records metrics, trace attributes and logs for a finished RPC. It returns the gRPC
// status of err, or nil on success.
func (p *Pipeline) recordOutcome(ctx context.Context, method string, started time.Time, err error) *status.Status {
	var s *status.Status
	if err != nil {
		s = rpcerr.Status(err, p.Member.RemoteLeader())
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

// recoverPanic converts a handler panic to an error, so that a bad request can't crash the member.
func recoverPanic(err *error) {
	if p := recover(); p != nil {
		*err = &panicError{value: p, stack: debug.Stack()}
	}
}

// panicError wraps a recovered handler panic. The stack is logged, but not sent to the caller.
type panicError struct {
	value any
	stack []byte
}

func (e *panicError) Error() string {
	return fmt.Sprintf("the request made the member panic: %v", e.value)
}

func (e *panicError) Unwrap() error { return metasrv.ErrInternal }

// redirectAfterLeaderTransfer holds back a not-leader error while this member transfers leadership
// at shutdown. Afterwards it returns an error that names the new leader, so clients can retry there
// immediately. Other errors are returned unchanged.
func (p *Pipeline) redirectAfterLeaderTransfer(ctx context.Context, method string, err error) error {
	if err == nil || p.Member.Shutdown().Resigning.Err() == nil {
		return err
	}
	spec := rpcspec.Of(method)
	forLeader := spec.IsWrite() || spec.IsHeartbeat()
	if !errors.Is(err, metasrv.ErrNotLeader) && (!forLeader || !errors.Is(err, metasrv.ErrNotReady)) {
		return err
	}
	select {
	case <-p.Member.Shutdown().Closing.Done():
	case <-ctx.Done():
	}
	if p.Member.RemoteLeader() == nil {
		return err
	}
	return p.Member.NotLeaderError()
}
