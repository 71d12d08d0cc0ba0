package client

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/internal/rpcspec"
)

// openStream opens a stream to one member. The connection stays in use until the stream ends.
func (c *Client) openStream(
	ctx context.Context, addr string, desc *grpc.StreamDesc, method string, opts []grpc.CallOption,
) (grpc.ClientStream, error) {
	cc, release, err := c.conns.acquire(addr)
	if err != nil {
		return nil, err
	}
	s, err := cc.NewStream(ctx, desc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(func(error) { release() }))...)
	if err != nil {
		release()
		return nil, err
	}
	return s, nil
}

// nonRetryingStream wraps a stream that is not retried. On failure it updates the client's cached
// leader address from the error.
type nonRetryingStream struct {
	grpc.ClientStream
	client *Client
	picker *memberPicker
	method string
}

func (c *Client) newNonRetryingStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts []grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, done, err := c.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	w := c.members.newPicker(targetLeader)
	opts = append(opts[:len(opts):len(opts)], grpc.OnFinish(func(error) { done() }))
	s, err := c.openStream(ctx, w.target, desc, method, opts)
	if err != nil {
		done()
		w.advanceAfterFailure(classifyError(err))
		return nil, newError(method, err, nil)
	}
	return &nonRetryingStream{ClientStream: s, client: c, picker: w, method: method}, nil
}

// RecvMsg implements grpc.ClientStream.
func (s *nonRetryingStream) RecvMsg(m any) error {
	err := s.ClientStream.RecvMsg(m)
	if err == nil || errors.Is(err, io.EOF) {
		return err
	}
	if s.Context().Err() == nil {
		s.picker.advanceAfterFailure(classifyError(err))
	}
	return newError(s.method, err, nil)
}

// watchStream is a server-streaming RPC that is retried on other members until the first response
// arrives. The underlying stream is opened in CloseSend, once the request is known.
type watchStream struct {
	client *Client
	ctx    context.Context
	done   func()
	desc   *grpc.StreamDesc
	method string
	opts   []grpc.CallOption

	request  proto.Message
	picker   *memberPicker
	attempts attemptLog
	// retryDeadline is when to stop retrying. It is zero before the first error.
	retryDeadline time.Time
	responded     bool
	// tokenChanges is the value of token.changes when the stream was opened.
	tokenChanges uint64

	mu            sync.Mutex // guards current for Header and Trailer
	current       grpc.ClientStream
	cancelCurrent context.CancelFunc // cancels current
	currentCtx    context.Context
}

func (c *Client) newWatchStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts []grpc.CallOption,
) (grpc.ClientStream, error) {
	ctx, done, err := c.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	// Unregister the call on cancellation, because the caller may never call RecvMsg again.
	context.AfterFunc(ctx, done)
	return &watchStream{client: c, ctx: ctx, done: done, desc: desc, method: method, opts: opts}, nil
}

// SendMsg implements grpc.ClientStream.
func (s *watchStream) SendMsg(m any) error {
	request, ok := m.(proto.Message)
	if !ok || s.request != nil {
		return status.Errorf(codes.Internal, "%s: takes one protobuf message, not a %T", s.method, m)
	}
	s.request = proto.Clone(request)
	return nil
}

// CloseSend implements grpc.ClientStream.
func (s *watchStream) CloseSend() error {
	if s.request == nil {
		return status.Errorf(codes.Internal, "%s: no request was sent", s.method)
	}
	s.picker = s.client.members.newPicker(s.client.routingPolicyOf(s.method, rpcspec.Of(s.method).Retry, s.request))
	return s.openWithRetries()
}

// openWithRetries opens the stream, and tries other members after retryable errors.
func (s *watchStream) openWithRetries() error {
	for {
		err := s.open()
		if err == nil {
			return nil
		}
		if err := s.prepareRetry(err); err != nil {
			return err
		}
	}
}

// open opens a stream to the currently selected member and sends the request.
func (s *watchStream) open() error {
	ctx, interrupt := context.WithCancelCause(s.ctx)
	cancel := func() { interrupt(nil) }
	s.tokenChanges = s.client.token.changes.Load()
	// Limit the connection wait with a timer, because a context deadline would also end the stream.
	late := time.AfterFunc(s.client.cfg.AttemptTimeout, cancel)
	stream, err := s.client.openStream(ctx, s.picker.target, s.desc, s.method, s.opts)
	if err == nil && !late.Stop() {
		err = status.Error(codes.Unavailable, "no connection was made in time")
	}
	if err == nil {
		// Ignore io.EOF here, because RecvMsg will return the stream's actual error.
		if err = stream.SendMsg(s.request); errors.Is(err, io.EOF) {
			err = nil
		}
	}
	if err == nil {
		err = stream.CloseSend()
	}
	if err != nil {
		late.Stop()
		cancel()
		return err
	}
	if isWatch(s.method) {
		s.client.watches.add(ctx, s.picker.target, interrupt)
	}
	s.mu.Lock()
	s.current, s.cancelCurrent = stream, cancel
	s.currentCtx = ctx
	s.mu.Unlock()
	return nil
}

// prepareRetry selects the next member, backs off and returns nil if err is retryable and there is
// time left. Otherwise it returns the final error.
func (s *watchStream) prepareRetry(err error) error {
	now := time.Now()
	if s.retryDeadline.IsZero() {
		s.retryDeadline = now.Add(s.client.cfg.CallTimeout)
	}
	s.attempts.add(s.picker.target, err)
	if s.ctx.Err() != nil {
		s.done()
		return newError(s.method, err, s.attempts, context.Cause(s.ctx))
	}
	v := s.client.classifyAttempt(err, s.tokenChanges)
	if permanentErr := s.picker.checkClusterMismatch(v, err); permanentErr != nil {
		err, v.action = permanentErr, giveUp
	}
	final := v.action == giveUp || v.action == renewSession
	wait := s.picker.advanceAfterFailure(v)
	if final || now.Add(wait).After(s.retryDeadline) || !sleepContext(s.ctx, wait) {
		s.done()
		return newError(s.method, s.attempts.cause(err), s.attempts)
	}
	return nil
}

// RecvMsg implements grpc.ClientStream.
func (s *watchStream) RecvMsg(m any) error {
	for {
		err := s.currentStream().RecvMsg(m)
		if err == nil {
			if err = s.client.observeResponse(s.picker.target, m); err == nil {
				s.responded = true
				return nil
			}
		}
		if status.Code(err) == codes.Canceled && errors.Is(context.Cause(s.currentCtx), errWatchedMemberSilent) {
			err = errWatchedMemberSilent
		}
		s.cancelCurrent()
		if errors.Is(err, io.EOF) {
			s.done()
			return err
		}
		if s.responded {
			if s.ctx.Err() == nil {
				s.picker.advanceAfterFailure(classifyError(err))
			}
			s.done()
			return newError(s.method, err, nil)
		}
		if err := s.prepareRetry(err); err != nil {
			return err
		}
		if err := s.openWithRetries(); err != nil {
			return err
		}
	}
}

func (s *watchStream) currentStream() grpc.ClientStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Header implements grpc.ClientStream. It returns the header of the current attempt.
func (s *watchStream) Header() (metadata.MD, error) {
	if current := s.currentStream(); current != nil {
		return current.Header()
	}
	return nil, nil
}

// Trailer implements grpc.ClientStream.
func (s *watchStream) Trailer() metadata.MD {
	if current := s.currentStream(); current != nil {
		return current.Trailer()
	}
	return nil
}

// Context implements grpc.ClientStream.
func (s *watchStream) Context() context.Context { return s.ctx }
