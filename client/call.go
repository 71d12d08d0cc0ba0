package client

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/internal/deadline"
	"github.com/metasrv/metasrv/client/internal/transfer"
	"github.com/metasrv/metasrv/internal/rpcspec"
	"github.com/metasrv/metasrv/internal/sleep"
)

// unaryCall holds the state of one unary RPC across its retries.
type unaryCall struct {
	method        string
	retryPolicy   retryPolicy
	routingPolicy routingPolicy
	request       proto.Message
	// large is true if the request or the response needs noticeable time on a slow link.
	large bool
	// meter follows the attempts of a read until it is known to be large.
	meter transfer.Meter
	// beforeAttempt updates request before each attempt. It is nil if all attempts send the same
	// request.
	beforeAttempt func()
	reply         any
	opts          []grpc.CallOption

	attempts attemptLog
	// lastErr is the error of the last attempt, nil before the first one.
	lastErr error
	// outcomeUnknown is true if an attempt may have been executed, or may still be executed.
	outcomeUnknown bool
	// totalTimeout is the caller's total timeout, 0 if there is no limit.
	totalTimeout time.Duration
	timeoutCount int
	// leaderUnreached is true once an attempt got no response, or was redirected to an unresponsive
	// leader. Later attempts report this in their request header.
	leaderUnreached bool
}

// runAtMostOnce sends a write with a request id from the client's session, so that the cluster
// deduplicates retries. If the session has expired, the write is repeated in a new session, but
// only if it certainly was not executed.
func (c *Client) runAtMostOnce(ctx context.Context, k *unaryCall) error {
	request, header := cloneWithHeader(k.request)
	if header == nil {
		// Without a request id, a write is retried only if it certainly was not executed.
		k.retryPolicy = retryIfNotExecuted
		return c.runWithRetries(ctx, k)
	}
	k.request = request
	w := c.members.newPicker(targetLeader)
	begun := c.restoreCount()
	var expired *session
	for {
		s, err := c.sessions.getOrOpen(ctx, expired)
		if errors.Is(err, metasrv.ErrPermissionDenied) {
			// A caller without permission to open a session can't write either. Send the write
			// anyway, so that the error and the audit log show the write's method, not OpenSession.
			k.retryPolicy = retryIfNotExecuted
			return c.runWithRetries(ctx, k)
		}
		if err != nil {
			return k.sessionError(err)
		}
		if c.restoreCount() != begun {
			return errClusterRestored(k.method)
		}
		sequence, ok := s.beginRequest()
		if !ok {
			continue // another call has opened the next session
		}
		header.ClusterId = cmp.Or(header.ClusterId, c.identities.clusterID())
		header.ClusterIncarnation = cmp.Or(header.ClusterIncarnation, c.identities.incarnation())
		k.beforeAttempt = func() { header.RequestId = s.requestID(sequence) }
		err = c.runWithRetries(ctx, k)
		if s.endRequest(sequence) && !errors.Is(err, metasrv.ErrSessionExpired) {
			c.closeSessionAsync(s)
		}
		if err == nil || k.outcomeUnknown || !errors.Is(err, metasrv.ErrSessionExpired) {
			return err
		}
		if expired != nil && !sleepContext(ctx, w.backoff()) {
			return err
		}
		expired, k.lastErr = s, nil
	}
}

// sessionError returns the error of a write that was never sent, because no session could be
// opened.
func (k *unaryCall) sessionError(err error) error {
	if e, ok := errors.AsType[*Error](err); ok {
		return &Error{Method: k.method, status: e.status, causes: e.causes, attempts: e.attempts}
	}
	return newError(k.method, status.FromContextError(err).Err(), nil, err)
}

// runWithRetries sends the call and retries it until it succeeds, fails permanently, or runs out of
// time.
func (c *Client) runWithRetries(ctx context.Context, k *unaryCall) error {
	w := c.members.newPicker(k.routingPolicy)
	if end, ok := ctx.Deadline(); ok {
		k.totalTimeout = time.Until(end)
	}
	for {
		if k.beforeAttempt != nil {
			k.beforeAttempt()
		}
		if err := k.checkRequestSize(); err != nil {
			return k.finalError(ctx, err, retryDecision{action: giveUp})
		}
		tokenChanges := c.token.changes.Load()
		began := time.Now()
		sent, err := c.sendAttempt(ctx, w.target, k)
		if err == nil {
			c.recordSuccess(k, w)
			return nil
		}
		if !k.large && k.meter.Responded() && status.Code(err) == codes.DeadlineExceeded && ctx.Err() == nil {
			k.large = true // the member works, so it gets the time for its response
			continue
		}
		v := c.classifyAttempt(err, tokenChanges)
		v.outcomeUnknown = v.outcomeUnknown && sent
		k.outcomeUnknown = k.outcomeUnknown || v.outcomeUnknown
		if permanentErr := w.checkClusterMismatch(v, err); permanentErr != nil {
			err, v.action = permanentErr, giveUp
		}
		if !k.mayRetry(v) {
			k.attempts.add(w.target, err)
			return k.finalError(ctx, err, v)
		}
		member := w.target
		if v.noResponse && ctx.Err() == nil && time.Since(began) >= minSilence {
			c.probeOthers(ctx, member)
		}
		k.leaderUnreached = k.leaderUnreached || v.noResponse || v.action == followRedirect && c.members.isUnresponsive(v.leader)
		if ctx.Err() != nil || !sleepContext(ctx, w.advanceAfterFailure(v)) {
			// If this attempt only failed because ctx is done, report the previous attempt's error,
			// which is more informative.
			if k.lastErr != nil && isContextError(err) {
				return k.finalError(ctx, k.attempts.cause(k.lastErr), classifyError(k.lastErr))
			}
			k.attempts.add(member, err)
			return k.finalError(ctx, k.attempts.cause(err), v)
		}
		k.lastErr = err
		k.attempts.add(member, err)
	}
}

// checkRequestSize rejects a request larger than metasrv.MaxRequestBytes. The server would reject
// it too, but gRPC's error doesn't distinguish an oversized request from an oversized response.
func (k *unaryCall) checkRequestSize() error {
	if size := proto.Size(k.request); size > metasrv.MaxRequestBytes {
		return toGRPCStatus(codes.InvalidArgument, metasrv.InvalidArgument("", "the request has %d bytes, at most %d are allowed",
			size, metasrv.MaxRequestBytes)).Err()
	}
	return nil
}

// sendAttempt sends the request once to the member at addr. sent reports whether it may have
// arrived.
func (c *Client) sendAttempt(ctx context.Context, addr string, k *unaryCall) (sent bool, err error) {
	cc, release, err := c.conns.acquire(addr)
	if err != nil {
		return false, err
	}
	defer release()
	attemptCtx, cancel := c.attemptContext(ctx, k)
	defer cancel()
	attemptCtx, abandon := context.WithCancelCause(attemptCtx)
	defer abandon(nil)
	if k.routingPolicy == targetLeader && k.retryPolicy != retryIfNotExecuted {
		overdue := time.AfterFunc(overdueAfter, func() { c.cancelIfReplaced(attemptCtx, addr, abandon) })
		defer overdue.Stop()
	}
	callCtx, span := traceAttempt(attemptCtx, k.method, addr)
	defer func() { endSpan(span, err) }()
	// gRPC fills in p when it assigns the request to a connection, so an empty p means "not sent".
	var p peer.Peer
	err = cc.Invoke(callCtx, k.method, c.buildRequest(k), k.reply, append(k.opts[:len(k.opts):len(k.opts)], grpc.Peer(&p))...)
	switch {
	case err == nil:
		c.redialIfMisrouted(addr, cc, responseHeader(k.reply))
		return true, c.observeResponse(addr, k.reply)
	case status.Code(err) == codes.Canceled && isLeaderChange(context.Cause(attemptCtx)):
		err = context.Cause(attemptCtx)
	case deadline.Reached(attemptCtx):
		k.timeoutCount++
	case Reason(err) == metasrv.ErrClusterMismatch.Reason:
		if outdated := c.checkIncarnation(ctx, addr); outdated != nil {
			return false, outdated
		}
	}
	return p.Addr != nil, c.cfg.withTLSHint(err)
}

// buildRequest returns k's request with the header filled in. Writes carry the cluster id, so that
// another cluster rejects them. This is needed because gRPC silently reconnects to an address that
// was reassigned.
func (c *Client) buildRequest(k *unaryCall) proto.Message {
	var cluster uint64
	if k.retryPolicy != retryRead && headerOf(k.request).GetClusterId() == 0 {
		cluster = c.identities.clusterID()
	}
	if cluster == 0 && !k.leaderUnreached {
		return k.request
	}
	request, header := cloneWithHeader(k.request)
	if header != nil {
		header.ClusterId, header.LeaderUnreached = cmp.Or(cluster, header.ClusterId), k.leaderUnreached
	}
	return request
}

// attemptContext limits the next attempt. Members use its deadline to end a wait in time, so only a
// large call has an idle timeout.
func (c *Client) attemptContext(ctx context.Context, k *unaryCall) (context.Context, context.CancelFunc) {
	timeout := c.attemptTimeout(k)
	if k.large {
		ctx, cancel := transfer.Attempt(ctx, timeout)
		return metadata.AppendToOutgoingContext(ctx, rpcspec.IdleTimeoutKey, strconv.FormatInt(timeout.Milliseconds(), 10)), cancel
	}
	if k.retryPolicy == retryRead {
		ctx = transfer.WithMeter(ctx, &k.meter)
	}
	return context.WithTimeout(ctx, timeout)
}

// attemptTimeout returns the timeout of the next attempt. Initially it is at most half of the
// call's total timeout, which leaves time to try another member. It doubles whenever an attempt
// times out, so that slow calls succeed.
func (c *Client) attemptTimeout(k *unaryCall) time.Duration {
	timeout := c.cfg.AttemptTimeout << min(k.timeoutCount, 10)
	if k.timeoutCount == 0 && k.totalTimeout > 0 {
		timeout = min(timeout, k.totalTimeout/2)
	}
	return timeout
}

// recordSuccess updates the cached leader address after a successful call. If the call needed
// retries, it also triggers a refresh of the member list.
func (c *Client) recordSuccess(k *unaryCall, w *memberPicker) {
	if k.routingPolicy == targetLeader && (k.retryPolicy == retryWithRequestID || c.members.knownLeader() == "") {
		c.members.setLeader(w.target)
	}
	if w.failures > 0 || len(w.tried) > 0 {
		c.members.requestRefresh()
	}
}

// mayRetry reports whether another attempt is safe and may succeed.
func (k *unaryCall) mayRetry(v retryDecision) bool {
	switch v.action {
	case giveUp, renewSession:
		return false
	}
	return k.retryPolicy != retryIfNotExecuted || !v.outcomeUnknown
}

// finalError builds the error that the call returns to its caller. err is the last attempt's error.
func (k *unaryCall) finalError(ctx context.Context, err error, v retryDecision) error {
	if v.action == renewSession && k.outcomeUnknown {
		return errOutcomeUnknown(k.method, err)
	}
	var causes []error
	if k.outcomeUnknown && !v.definitive && k.retryPolicy != retryRead {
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
	return newError(k.method, err, k.attempts, causes...)
}

// isContextError reports whether err has the gRPC code DeadlineExceeded or Canceled.
func isContextError(err error) bool {
	code := status.Code(err)
	return code == codes.DeadlineExceeded || code == codes.Canceled
}

// sleepContext sleeps for d and returns true. It returns false if ctx is cancelled first, and
// immediately if the deadline of ctx is less than d away.
func sleepContext(ctx context.Context, d time.Duration) bool {
	if end, ok := ctx.Deadline(); ok && time.Until(end) <= d {
		return false
	}
	return sleep.For(ctx, d)
}
