package client

import (
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// retryAction is what a call does after a failed attempt.
type retryAction int

const (
	giveUp             retryAction = iota // the error is permanent
	followRedirect                        // retry immediately at the leader address in the error
	tryAnotherMember                      // ask another member, after a pause
	retrySameMember                       // ask the same member, after a pause
	skipForeignCluster                    // the member belongs to another cluster: ask another member
	renewSession                          // the session has expired; runAtMostOnce may open a new one
)

// retryDecision describes how a call continues after a failed attempt.
type retryDecision struct {
	action retryAction
	// leader is the redirect target for followRedirect.
	leader string
	// delay is the minimum retry delay requested by the server, or 0.
	delay time.Duration
	// outcomeUnknown is true if the request may have been executed, or may still be executed.
	outcomeUnknown bool
	// definitive is true if the error settles the outcome of the request, including earlier
	// attempts that got no response.
	definitive bool
	// noResponse is true if the member did not respond.
	noResponse bool
}

// classifyError decides how to continue after an attempt has failed with err. It ignores the call's
// deadline.
func classifyError(err error) retryDecision {
	if _, ok := errors.AsType[*otherClusterError](err); ok {
		return retryDecision{action: skipForeignCluster}
	}
	if changed, ok := errors.AsType[*leaderChangedError](err); ok {
		return retryDecision{action: followRedirect, leader: changed.leader, outcomeUnknown: true}
	}
	st, _ := status.FromError(err)
	d := parseStatusDetails(st)
	v := retryDecision{delay: d.retryDelay}
	switch d.reason {
	case metasrv.ErrNotLeader.Reason:
		v.action, v.leader = tryAnotherMember, d.leader
		if d.leader != "" {
			v.action = followRedirect
		}
		return v
	case metasrv.ErrSessionExpired.Reason:
		v.action = renewSession
		return v
	case metasrv.ErrNodesNotHeard.Reason, metasrv.ErrOverloaded.Reason, metasrv.ErrSessionFull.Reason, metasrv.ErrTooManySessions.Reason,
		metasrv.ErrDiskFull.Reason, metasrv.ErrStillWaiting.Reason:
		v.action = retrySameMember
		return v
	case metasrv.ErrStatesDiffer.Reason, metasrv.ErrClusterMismatch.Reason:
		// Give up, because a retry would fail again. The result is not definitive: this attempt was
		// rejected before reaching the log, but an earlier one may have been executed.
		return v
	case metasrv.ErrNotReady.Reason:
		v.action = tryAnotherMember
		return v
	case metasrv.ErrOutcomeUnknown.Reason:
		v.action, v.outcomeUnknown = tryAnotherMember, true
		return v
	}
	v.definitive = d.reason != ""
	switch st.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		// A lost connection, a timeout or a member shutdown leaves the outcome unknown. The same
		// goes for an unrecognized reason from a newer server.
		v.action, v.outcomeUnknown, v.definitive, v.noResponse = tryAnotherMember, true, false, d.reason == ""
	case codes.Internal, codes.Unknown, codes.DataLoss:
		// An internal error may occur after the write was logged, so the outcome is unknown. Don't
		// retry, because that could trigger the error again.
		v.outcomeUnknown, v.definitive = true, false
	case codes.ResourceExhausted:
		switch {
		case d.hasRetryInfo:
			v.action = retrySameMember
		case d.reason == "":
			// gRPC itself rejected an oversized message, so don't retry. The outcome is unknown,
			// because that message may have been the response.
			v.outcomeUnknown = true
		}
	}
	return v
}

// classifyAttempt is like classifyError, but also retries Unauthenticated if the token file has
// changed. tokenChanges is the value of c.token.changes before the attempt.
func (c *Client) classifyAttempt(err error, tokenChanges uint64) retryDecision {
	v := classifyError(err)
	if v.action == giveUp && status.Code(err) == codes.Unauthenticated && c.token.changedSince(tokenChanges) {
		v.action, v.definitive = retrySameMember, false
	}
	return v
}

// statusDetails holds the fields that the client extracts from the details of a gRPC status.
type statusDetails struct {
	reason       string
	field        string
	description  string
	leader       string
	revision     uint64
	hasRetryInfo bool
	retryDelay   time.Duration
}

const errorDomain = "metasrv"

func parseStatusDetails(st *status.Status) statusDetails {
	var d statusDetails
	for _, detail := range st.Details() {
		switch m := detail.(type) {
		case *errdetails.ErrorInfo:
			if m.GetDomain() == errorDomain {
				d.reason = m.GetReason()
			}
		case *errdetails.BadRequest:
			if v := m.GetFieldViolations(); len(v) > 0 {
				d.field, d.description = v[0].GetField(), v[0].GetDescription()
			}
		case *errdetails.RetryInfo:
			d.hasRetryInfo, d.retryDelay = true, max(0, m.GetRetryDelay().AsDuration())
		case *metasrvpb.RevisionInfo:
			d.revision = m.GetRevision()
		case *metasrvpb.NotLeader:
			d.leader = m.GetLeader().GetGrpcAddr()
		}
	}
	return d
}
