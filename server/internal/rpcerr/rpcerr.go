// Package rpcerr converts the errors of metasrv to gRPC statuses, with the details that clients act
// on: the reason, the metasrv leader and the retry delay.
package rpcerr

import (
	"context"
	"errors"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Domain is the value of errdetails.ErrorInfo.Domain in metasrv errors.
const Domain = "metasrv"

// statusCodes maps the kinds of errors to gRPC status codes.
var statusCodes = map[metasrv.Kind]codes.Code{
	metasrv.KindInternal:           codes.Internal,
	metasrv.KindInvalidArgument:    codes.InvalidArgument,
	metasrv.KindNotFound:           codes.NotFound,
	metasrv.KindAlreadyExists:      codes.AlreadyExists,
	metasrv.KindFailedPrecondition: codes.FailedPrecondition,
	metasrv.KindAborted:            codes.Aborted,
	metasrv.KindUnavailable:        codes.Unavailable,
	metasrv.KindResourceExhausted:  codes.ResourceExhausted,
	metasrv.KindOutOfRange:         codes.OutOfRange,
	metasrv.KindUnimplemented:      codes.Unimplemented,
	metasrv.KindUnauthenticated:    codes.Unauthenticated,
	metasrv.KindPermissionDenied:   codes.PermissionDenied,
}

// retryDelays maps the reason of each retryable error to the suggested retry delay.
var retryDelays = map[string]time.Duration{
	metasrv.ErrNotReady.Reason:         100 * time.Millisecond,
	metasrv.ErrOutcomeUnknown.Reason:   100 * time.Millisecond,
	metasrv.ErrStaleTerm.Reason:        100 * time.Millisecond,
	metasrv.ErrOverloaded.Reason:       OverloadRetryDelay,
	metasrv.ErrDiskFull.Reason:         2 * time.Second,
	metasrv.ErrNodesNotHeard.Reason:    250 * time.Millisecond,
	metasrv.ErrTooManyCreations.Reason: time.Second,
	metasrv.ErrTooManyNodes.Reason:     10 * time.Second,
}

// OverloadRetryDelay is the default retry delay for ErrOverloaded.
const OverloadRetryDelay = 500 * time.Millisecond

// noLeaderRetryDelay is how long a caller waits before a retry if there is no metasrv leader.
const noLeaderRetryDelay = 200 * time.Millisecond

// retryError wraps an error with a custom retry delay.
type retryError struct {
	delay time.Duration
	error
}

// RetryAfter wraps err to override its default retry delay.
func RetryAfter(delay time.Duration, err error) error { return &retryError{delay, err} }

func (e *retryError) Unwrap() error { return e.error }

// Status converts err to a gRPC status. leader is the redirect target for ErrNotLeader, and may be
// nil. An error that is not from metasrv, gRPC or a context is a bug and maps to INTERNAL.
func Status(err error, leader *metasrvpb.Member) *status.Status {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		delay, retry := retryDelays[e.Reason]
		if later, ok := errors.AsType[*retryError](err); ok {
			delay = later.delay
		}
		return statusOfError(e, err.Error(), leader, delay, retry)
	}
	switch {
	case errors.Is(err, context.Canceled):
		return status.New(codes.Canceled, err.Error())
	case errors.Is(err, context.DeadlineExceeded):
		return status.New(codes.DeadlineExceeded, err.Error())
	}
	if s, ok := status.FromError(err); ok {
		return s
	}
	return statusOfError(metasrv.ErrInternal, err.Error(), leader, 0, false)
}

// statusOfError builds the gRPC status and details for e. If retry is true, it adds a RetryInfo
// with delay.
func statusOfError(e *metasrv.Error, message string, leader *metasrvpb.Member, delay time.Duration, retry bool) *status.Status {
	code, ok := statusCodes[e.Kind]
	if !ok {
		code = codes.Internal
	}
	details := []protoadapt.MessageV1{&errdetails.ErrorInfo{Reason: e.Reason, Domain: Domain}}
	if e.Field != "" {
		details = append(details, &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{
			{Field: e.Field, Description: e.Message, Reason: e.Reason},
		}})
	}
	if e.Revision != 0 || e.Reason == metasrv.ErrSlowWatcher.Reason {
		details = append(details, &metasrvpb.RevisionInfo{Revision: e.Revision})
	}
	if e.Reason == metasrv.ErrNotLeader.Reason {
		details = append(details, &metasrvpb.NotLeader{Leader: leader})
		if leader == nil {
			delay, retry = noLeaderRetryDelay, true
		}
	}
	if retry {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(delay)})
	}
	s, err := status.New(code, message).WithDetails(details...)
	if err != nil {
		return status.New(codes.Internal, message+" (details lost: "+err.Error()+")")
	}
	return s
}

// IsInternal reports whether c indicates a server fault rather than a rejected request.
func IsInternal(c codes.Code) bool {
	return c == codes.Internal || c == codes.Unknown || c == codes.DataLoss
}

// Reason returns the reason in a gRPC status from a member, or "" for any other error.
func Reason(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}
