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

// action is what a call does after a failed attempt.
type action int

const (
	giveUp         action = iota // the error is permanent
	followRedirect               // retry immediately at the leader address in the error
	tryAnother                   // ask another member, after a pause
	retrySame                    // ask the same member, after a pause
	otherCluster                 // the member belongs to another cluster: ask another member
	renewSession                 // the session has expired; runAtMostOnce may open a new one
)

// retryDecision describes how a call continues after a failed attempt.
type retryDecision struct {
	action action
	// leader is the redirect target for followRedirect.
	leader string
	// delay is the minimum retry delay requested by the server, or 0.
	delay time.Duration
	// unknown is true if the request may have been executed, or may still be executed.
	unknown bool
	// settled is true if the error is the request's definitive result, even if an earlier attempt
	// had an unknown outcome.
	settled bool
	// silent is true if the member did not respond.
	silent bool
}

// classify decides how to continue after an attempt has failed with err. It ignores the call's
// deadline.
func classify(err error) retryDecision {
	if _, ok := errors.AsType[*otherClusterError](err); ok {
		return retryDecision{action: otherCluster}
	}
	st, _ := status.FromError(err)
	d := detailsOf(st)
	v := retryDecision{delay: d.retryDelay}
	switch d.reason {
	case metasrv.ErrNotLeader.Reason:
		v.action, v.leader = tryAnother, d.leader
		if d.leader != "" {
			v.action = followRedirect
		}
		return v
	case metasrv.ErrSessionExpired.Reason:
		v.action = renewSession
		return v
	case metasrv.ErrNodesNotHeard.Reason, metasrv.ErrOverloaded.Reason, metasrv.ErrSessionFull.Reason, metasrv.ErrTooManySessions.Reason,
		metasrv.ErrDiskFull.Reason, metasrv.ErrStillWaiting.Reason:
		v.action = retrySame
		return v
	case metasrv.ErrStatesDiffer.Reason, metasrv.ErrClusterMismatch.Reason:
		// Give up, because a retry would fail again. The result is not definitive: this attempt was
		// rejected before reaching the log, but an earlier one may have been executed.
		return v
	case metasrv.ErrNotReady.Reason:
		v.action = tryAnother
		return v
	case metasrv.ErrOutcomeUnknown.Reason:
		v.action, v.unknown = tryAnother, true
		return v
	}
	v.settled = d.reason != ""
	switch st.Code() {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Canceled:
		// A lost connection, a timeout or a member shutdown leaves the outcome unknown. The same
		// goes for an unrecognized reason from a newer server.
		v.action, v.unknown, v.settled, v.silent = tryAnother, true, false, d.reason == ""
	case codes.Internal, codes.Unknown, codes.DataLoss:
		// An internal error may occur after the write was logged, so the outcome is unknown. Don't
		// retry, because that could trigger the error again.
		v.unknown, v.settled = true, false
	case codes.ResourceExhausted:
		switch {
		case d.hasRetryInfo:
			v.action = retrySame
		case d.reason == "":
			// gRPC itself rejected an oversized message, so don't retry. The outcome is unknown,
			// because that message may have been the response.
			v.unknown = true
		}
	}
	return v
}

// classify is like classifyError, but also retries Unauthenticated if the token file has changed.
// tokenChanges is the value of c.token.changes before the attempt.
func (c *Client) classify(err error, tokens uint64) retryDecision {
	v := classify(err)
	if v.action == giveUp && status.Code(err) == codes.Unauthenticated && c.token.changedSince(tokens) {
		v.action, v.settled = retrySame, false
	}
	return v
}

// details holds the fields that the client extracts from the details of a gRPC status.
type details struct {
	reason       string
	field        string
	description  string
	leader       string
	revision     uint64
	hasRetryInfo bool
	retryDelay   time.Duration
}

const errorDomain = "metasrv"

func detailsOf(st *status.Status) details {
	var d details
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
