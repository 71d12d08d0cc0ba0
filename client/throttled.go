package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/metasrv/metasrv"
)

// ErrThrottled: the table is at its throughput limit. It matches every ThrottledError in errors.Is.
var ErrThrottled = &metasrv.Error{Kind: metasrv.KindResourceExhausted, Reason: "THROTTLED"}

// ThrottledError means that a datanode has refused a request, because its table is at its limit.
// The request had no effect, and its route is valid.
type ThrottledError struct {
	// Option names the limit, such as max_wcu_per_second. Limit is its value.
	Option string
	Limit  uint64
	// RetryAfter is the time before which a retry is unlikely to succeed.
	RetryAfter time.Duration
}

// Error names the limit, and says when to retry.
func (e *ThrottledError) Error() string {
	return fmt.Sprintf("the table has reached its limit %s=%d: retry in %s", e.Option, e.Limit, e.RetryAfter)
}

// Unwrap returns ErrThrottled.
func (e *ThrottledError) Unwrap() error { return ErrThrottled }

// GRPCStatus encodes e as a RESOURCE_EXHAUSTED status, which AsThrottled decodes.
func (e *ThrottledError) GRPCStatus() *status.Status {
	s := status.New(codes.ResourceExhausted, e.Error())
	fields := map[string]string{"option": e.Option, "limit": strconv.FormatUint(e.Limit, 10)}
	detailed, _ := s.WithDetails(
		&errdetails.ErrorInfo{Reason: ErrThrottled.Reason, Domain: errorDomain, Metadata: fields},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(e.RetryAfter)})
	return cmp.Or(detailed, s)
}

// Wait sleeps for RetryAfter, with jitter. It returns false if ctx is done first, and at once if
// the deadline of ctx is too near.
func (e *ThrottledError) Wait(ctx context.Context) bool {
	pause := max(e.RetryAfter, minRetryAfter)
	return sleepContext(ctx, pause+rand.N(min(pause, time.Second)/4))
}

// AsThrottled finds a ThrottledError in a wrapped error or a gRPC status.
func AsThrottled(err error) (*ThrottledError, bool) {
	if e, ok := errors.AsType[*ThrottledError](err); ok || err == nil {
		return e, ok
	}
	s := status.Convert(err)
	for _, detail := range s.Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok && info.GetReason() == ErrThrottled.Reason {
			limit, _ := strconv.ParseUint(info.GetMetadata()["limit"], 10, 64) // 0 if the key is missing
			return &ThrottledError{Option: info.GetMetadata()["option"], Limit: limit, RetryAfter: parseStatusDetails(s).retryDelay}, true
		}
	}
	return nil, false
}
