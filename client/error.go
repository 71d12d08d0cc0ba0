package client

import (
	"errors"
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
)

// Error is the error of a failed call. errors.Is finds its causes:
//
//   - the error that the cluster answered with, such as metasrv.ErrTableNotFound
//   - metasrv.ErrOutcomeUnknown, if a write may have been executed although the call failed
//   - context.Canceled or context.DeadlineExceeded, if the context ended the call
//
// status.FromError returns the status of the last response with its details. If that was a redirect
// to a leader that has refused the call, it returns the leader's refusal.
type Error struct {
	// Method is the full name of the RPC: /metasrv.v1.Router/Create.
	Method string

	status   *status.Status
	causes   []error
	attempts attemptLog
}

// Error returns the message of the last attempt. After retries, it appends each member's last
// error.
func (e *Error) Error() string {
	if tried := e.attempts.String(); tried != "" {
		return fmt.Sprintf("%s; tried %s", e.status.Message(), tried)
	}
	return e.status.Message()
}

// Unwrap returns the causes of the error.
func (e *Error) Unwrap() []error { return e.causes }

// GRPCStatus returns the status of the failed call, with its details and with e.Error() as the
// message.
func (e *Error) GRPCStatus() *status.Status {
	p := e.status.Proto()
	p.Message = e.Error()
	return status.FromProto(p)
}

// Reason returns the stable name of the metasrv error in err, such as TABLE_NOT_FOUND. It returns
// an empty string if err has none. It accepts errors of this package and of any other gRPC client.
func Reason(err error) string {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e.Reason
	}
	st, _ := status.FromError(err)
	return parseStatusDetails(st).reason
}

// domainError returns the *metasrv.Error encoded in st, or nil if there is none.
func domainError(st *status.Status) error {
	d := parseStatusDetails(st)
	if d.reason == "" {
		return nil
	}
	message := st.Message()
	if d.field != "" && d.description != "" {
		message = d.description
	}
	return metasrv.ErrorOf(d.reason, message, d.field).WithRevision(d.revision)
}

// newError builds the Error for a failed call. err is the last attempt's error. extraCauses precede
// it in the result of Unwrap.
func newError(method string, err error, t attemptLog, extraCauses ...error) *Error {
	st, _ := status.FromError(err)
	e := &Error{Method: method, status: st, attempts: t}
	for _, cause := range append(extraCauses, domainError(st), err) {
		if cause != nil {
			e.causes = append(e.causes, cause)
		}
	}
	return e
}

// errOutcomeUnknown returns the error of a write that can't be sent again, because it might be
// executed twice.
func errOutcomeUnknown(method string, why error) error {
	err := metasrv.ErrOutcomeUnknown.With("%s may have been executed or not: %v", method, why)
	return &Error{Method: method, status: toGRPCStatus(codes.Unavailable, err), causes: []error{err, why}}
}

// toGRPCStatus converts err to a gRPC status with an ErrorInfo detail, as the server does.
func toGRPCStatus(code codes.Code, err *metasrv.Error) *status.Status {
	st, detailErr := status.New(code, err.Message).WithDetails(&errdetails.ErrorInfo{Reason: err.Reason, Domain: errorDomain})
	if detailErr != nil {
		return status.New(code, err.Message)
	}
	return st
}

// attemptLog records the attempt count and last error per member, in order of first attempt.
type attemptLog []memberAttempts

type memberAttempts struct {
	member   string
	attempts int
	err      error
}

func (t *attemptLog) add(member string, err error) {
	for i := range *t {
		if s := &(*t)[i]; s.member == member {
			s.attempts++
			s.err = err
			return
		}
	}
	*t = append(*t, memberAttempts{member: member, attempts: 1, err: err})
}

// cause returns the error to report for a call whose time ran out after err. That is err, unless it
// is a redirect to a leader that has said why it can't serve the call.
func (t attemptLog) cause(err error) error {
	leader := classifyError(err).leader
	for _, s := range t {
		reason := Reason(s.err)
		// The call has replaced an expired session, so that refusal no longer applies.
		if s.member == leader && reason != "" && reason != metasrv.ErrSessionExpired.Reason {
			return s.err
		}
	}
	return err
}

// String lists each member's attempts and last error. It is empty after a single attempt, because
// it would only repeat the status message.
func (t attemptLog) String() string {
	if len(t) == 0 || len(t) == 1 && t[0].attempts == 1 {
		return ""
	}
	parts := make([]string, len(t))
	for i, s := range t {
		st, _ := status.FromError(s.err)
		message := shortMessage(s.err)
		if message == st.Message() { // append the code, except to shortened connection errors
			message = fmt.Sprintf("%s (%s)", message, st.Code())
		}
		parts[i] = fmt.Sprintf("%s (%d×): %s", s.member, s.attempts, message)
	}
	return strings.Join(parts, "; ")
}
