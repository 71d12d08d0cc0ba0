package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
)

// call holds the state of one unary RPC across its retries.
type call struct {
	method  string
	kind    methodKind
	first   firstTarget
	request proto.Message
	// beforeAttempt updates request before each attempt. It is nil if all attempts send the same
	// request.
	beforeAttempt func()
	reply         any
	opts          []grpc.CallOption

	trail attemptLog
	// last is the error of the last attempt, nil before the first one.
	last error
	// unknown is true if an attempt may have been executed, or may still be executed.
	unknown bool
	// budget is the caller's total timeout, 0 if there is no limit.
	budget   time.Duration
	timeouts int
	// leaderUnreached is true once this call has found a possible metasrv leader to be unreachable.
	leaderUnreached bool
}

// runOnce executes a write at most once. It sends the write under a request id of the client's
// session. If the session has expired and the write certainly was not executed, runOnce repeats it
// in a new session. Otherwise the outcome is unknown.
func (c *Client) runOnce(ctx context.Context, k *call) error {
	request, header := withHeader(k.request)
	if header == nil {
		// Without a request id, a write is retried only if it certainly was not executed.
		k.kind = once
		return c.run(ctx, k)
	}
	k.request = request
	w := c.members.walk(firstLeader)
	begun := c.incarnationNumber()
	var expired *session
	for {
		s, err := c.sessions.get(ctx, expired)
		if errors.Is(err, metasrv.ErrPermissionDenied) {
			// A caller without permission to open a session can't write either. Send the write
			// anyway, so that the error and the audit log show the write's method, not OpenSession.
			k.kind = once
			return c.run(ctx, k)
		}
		if err != nil {
			return k.sessionError(err)
		}
		if c.incarnationNumber() != begun {
			return errIncarnationEnded(k.method)
		}
		sequence, ok := s.begin()
		if !ok {
			continue // another call has opened the next session
		}
		header.ClusterId = cmp.Or(header.ClusterId, c.identities.cluster())
		header.ClusterIncarnation = cmp.Or(header.ClusterIncarnation, c.identities.incarnation())
		k.beforeAttempt = func() { header.RequestId = s.requestID(sequence) }
		err = c.run(ctx, k)
		if s.end(sequence) && !errors.Is(err, metasrv.ErrSessionExpired) {
			c.closeSession(s)
		}
		if err == nil || k.unknown || !errors.Is(err, metasrv.ErrSessionExpired) {
			return err
		}
		if expired != nil && !pause(ctx, w.backoff()) {
			return err
		}
		expired, k.last = s, nil
	}
}

// sessionError returns the error of a write that was never sent, because no session could be
// opened.
func (k *call) sessionError(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return &Error{Method: k.method, status: e.status, causes: e.causes, trail: e.trail}
	}
	return newError(k.method, status.FromContextError(err).Err(), nil, err)
}

// run sends the call and retries it until it succeeds, fails permanently, or runs out of time.
func (c *Client) run(ctx context.Context, k *call) error {
	w := c.members.walk(k.first)
	if deadline, ok := ctx.Deadline(); ok {
		k.budget = time.Until(deadline)
	}
	for {
		if k.beforeAttempt != nil {
			k.beforeAttempt()
		}
		if err := k.checkSize(); err != nil {
			return k.failed(ctx, err, retryDecision{action: giveUp})
		}
		tokens := c.token.changes.Load()
		sent, err := c.attempt(ctx, w.target, k)
		if err == nil {
			c.succeeded(k, w)
			return nil
		}
		v := c.classify(err, tokens)
		v.unknown = v.unknown && sent
		k.unknown = k.unknown || v.unknown
		if hopeless := w.mismatch(v, err); hopeless != nil {
			err, v.action = hopeless, giveUp
		}
		if !k.mayRetry(v) {
			k.trail.add(w.target, err)
			return k.failed(ctx, err, v)
		}
		member := w.target
		k.leaderUnreached = k.leaderUnreached || v.silent || v.action == followRedirect && c.members.isSilent(v.leader)
		if ctx.Err() != nil || !pause(ctx, w.next(v)) {
			// If this attempt only failed because ctx is done, report the previous attempt's error,
			// which is more informative.
			if k.last != nil && isContextError(err) {
				return k.failed(ctx, k.last, classify(k.last))
			}
			k.trail.add(member, err)
			return k.failed(ctx, err, v)
		}
		k.last = err
		k.trail.add(member, err)
	}
}

// checkSize rejects a request larger than metasrv.MaxRequestBytes. The server would reject it too,
// but gRPC's error doesn't distinguish an oversized request from an oversized response.
func (k *call) checkSize() error {
	if size := proto.Size(k.request); size > metasrv.MaxRequestBytes {
		return statusWith(codes.InvalidArgument, metasrv.InvalidArgument("", "the request has %d bytes, at most %d are allowed",
			size, metasrv.MaxRequestBytes)).Err()
	}
	return nil
}

// attempt sends the request once to the member at addr. sent reports whether it may have arrived.
func (c *Client) attempt(ctx context.Context, addr string, k *call) (sent bool, err error) {
	cc, release, err := c.conns.use(addr)
	if err != nil {
		return false, err
	}
	defer release()
	attemptCtx, cancel := context.WithTimeout(ctx, c.attemptTimeout(k))
	defer cancel()
	attemptCtx, span := traceAttempt(attemptCtx, k.method, addr)
	defer func() { endSpan(span, err) }()
	// gRPC fills in p when it assigns the request to a connection, so an empty p means "not sent".
	var p peer.Peer
	err = cc.Invoke(attemptCtx, k.method, c.requestOf(k), k.reply, append(k.opts[:len(k.opts):len(k.opts)], grpc.Peer(&p))...)
	switch {
	case err == nil:
		c.checkOrigin(addr, cc, responseHeader(k.reply))
		return true, c.observe(addr, k.reply)
	case attemptCtx.Err() != nil:
		k.timeouts++
	case Reason(err) == metasrv.ErrClusterMismatch.Reason:
		if outdated := c.checkIncarnation(ctx, addr); outdated != nil {
			return false, outdated
		}
	}
	return p.Addr != nil, c.cfg.withHint(err)
}

// requestOf returns k's request with the header filled in. Writes carry the cluster id, because
// gRPC silently reconnects to an address even if it was reassigned to another cluster.
func (c *Client) requestOf(k *call) proto.Message {
	var cluster uint64
	if k.kind != read && headerOf(k.request).GetClusterId() == 0 {
		cluster = c.identities.cluster()
	}
	if cluster == 0 && !k.leaderUnreached {
		return k.request
	}
	request, header := withHeader(k.request)
	if header != nil {
		header.ClusterId, header.LeaderUnreached = cmp.Or(cluster, header.ClusterId), k.leaderUnreached
	}
	return request
}

// attemptTimeout returns the timeout of the next attempt. Before the first timeout it is at most
// half of the caller's time, so that another member can be asked. It doubles after each timeout, so
// that slow calls succeed.
func (c *Client) attemptTimeout(k *call) time.Duration {
	timeout := c.cfg.AttemptTimeout << min(k.timeouts, 10)
	if k.timeouts == 0 && k.budget > 0 {
		timeout = min(timeout, k.budget/2)
	}
	return timeout
}

// succeeded updates the cached leader address after a successful call. If the call needed retries,
// it also triggers a refresh of the member list.
func (c *Client) succeeded(k *call, w *walk) {
	if k.first == firstLeader && (k.kind == write || c.members.knownLeader() == "") {
		c.members.setLeader(w.target)
	}
	if w.failures > 0 || len(w.asked) > 0 {
		c.members.onAllFailed()
	}
}

// mayRetry reports whether another attempt is safe and may succeed.
func (k *call) mayRetry(v retryDecision) bool {
	switch v.action {
	case giveUp, renewSession:
		return false
	}
	return k.kind != once || !v.unknown
}

// failed builds the error that the call returns to its caller. err is the last attempt's error.
func (k *call) failed(ctx context.Context, err error, v retryDecision) error {
	if v.action == renewSession && k.unknown {
		return errOutcomeUnknown(k.method, err)
	}
	var causes []error
	if k.unknown && !v.settled && k.kind != read {
		causes = append(causes, metasrv.ErrOutcomeUnknown.With("%s may have been executed or not", k.method))
	}
	switch {
	case v.action == giveUp || v.action == renewSession:
		// The error is permanent, so don't add a context error as a cause.
	case ctx.Err() != nil:
		causes = append(causes, context.Cause(ctx))
		if errors.Is(ctx.Err(), context.Canceled) {
			err = status.Error(codes.Canceled, context.Cause(ctx).Error())
		}
	case k.mayRetry(v):
		// The call gave up because its deadline would have passed during the backoff.
		causes = append(causes, context.DeadlineExceeded)
	}
	return newError(k.method, err, k.trail, causes...)
}

// isContextError reports whether err has the gRPC code DeadlineExceeded or Canceled.
func isContextError(err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded || code == codes.Canceled
}

// pause sleeps for d and returns true. It returns false if ctx is cancelled first, and immediately
// if the deadline of ctx is less than d away.
func pause(ctx context.Context, d time.Duration) bool {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= d {
		return false
	}
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
