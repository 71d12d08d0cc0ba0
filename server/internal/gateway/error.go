package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/rpcspec"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/server/internal/rpcerr"
)

// apiError is the JSON form of an error. docs/http.md documents its fields.
type apiError struct {
	Code     codes.Code `json:"code"`
	Reason   string     `json:"reason"`
	Message  string     `json:"message"`
	Field    string     `json:"field,omitempty"`
	Revision uint64     `json:"revision,omitempty,string"`

	retryAfter time.Duration
}

// exceedsResponseLimit reports whether gRPC has refused a response for its size. The refusals of
// members have a reason.
func exceedsResponseLimit(err error) bool {
	return status.Code(err) == codes.ResourceExhausted && rpcerr.Reason(err) == ""
}

func errorOf(err error) apiError {
	s := rpcerr.Status(err, nil)
	if exceedsResponseLimit(err) {
		s = rpcerr.Status(metasrv.ErrTooLarge.With("the response has more than %d MiB: set a lower limit, or use gRPC", maxResponseBytes>>20), nil)
	}
	e := apiError{Code: s.Code(), Reason: rpccode.Code(s.Code()).String(), Message: s.Message()}
	for _, detail := range s.Details() {
		switch d := detail.(type) {
		case *errdetails.ErrorInfo:
			e.Reason = d.GetReason()
		case *errdetails.BadRequest:
			for _, violation := range d.GetFieldViolations() {
				e.Field = violation.GetField()
			}
		case *errdetails.RetryInfo:
			e.retryAfter = d.GetRetryDelay().AsDuration()
		case *metasrvpb.RevisionInfo:
			e.Revision = d.GetRevision()
		}
	}
	return e
}

func (e apiError) encode() []byte {
	text, _ := json.Marshal(e) // these field types can't fail
	return text
}

func (e apiError) write(w http.ResponseWriter, httpStatus int) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpStatus)
	_ = writeLine(w, "application/json", e.encode()) // fails only if the client has disconnected
}

// WriteError responds with err as JSON.
func WriteError(w http.ResponseWriter, err error) {
	e := errorOf(err)
	httpStatus := runtime.HTTPStatusFromCode(e.Code)
	switch e.Reason {
	case metasrv.ErrNotLeader.Reason:
		httpStatus = http.StatusServiceUnavailable
	case metasrv.ErrOutcomeUnknown.Reason: // 503 would tell proxies that a retry is safe
		httpStatus, e.retryAfter = http.StatusBadGateway, 0
	case metasrv.ErrTooLarge.Reason:
		httpStatus = http.StatusRequestEntityTooLarge
	case metasrv.ErrUnauthenticated.Reason:
		w.Header().Set("WWW-Authenticate", "Bearer")
	}
	if e.retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(e.retryAfter.Seconds()))))
	}
	e.write(w, httpStatus)
}

func writeRoutingError(_ context.Context, _ *runtime.ServeMux, _ runtime.Marshaler, w http.ResponseWriter, r *http.Request, httpStatus int) {
	e := apiError{
		Code: codes.NotFound, Reason: "PATH_NOT_FOUND",
		Message: fmt.Sprintf("the API has no %s %.200q; /v1/openapi.json lists its routes", r.Method, r.URL.Path),
	}
	if httpStatus == http.StatusMethodNotAllowed {
		e.Code, e.Reason = codes.Unimplemented, "METHOD_NOT_ALLOWED"
		allowed := strings.Join(verbsOf(cmp.Or(r.URL.RawPath, r.URL.Path)), ", ")
		e.Message = fmt.Sprintf("%.200q takes %s, not %s", r.URL.Path, allowed, r.Method)
		w.Header().Set("Allow", allowed)
	}
	e.write(w, httpStatus)
}

// verbsOf returns the HTTP methods of a path. The router doesn't tell them.
func verbsOf(requested string) (verbs []string) {
	if documents[requested] != nil {
		return []string{http.MethodGet}
	}
	for _, method := range rpcspec.Methods() {
		for _, route := range rpcspec.Of(method).Routes {
			pattern := rpcspec.Placeholder.ReplaceAllString(route.Path, "*")
			matches, _ := path.Match(pattern, requested)
			if matches || strings.HasSuffix(route.Path, "=**}") && strings.HasPrefix(requested, strings.TrimSuffix(pattern, "*")) {
				verbs = append(verbs, route.Verb)
			}
		}
	}
	slices.Sort(verbs)
	return slices.Compact(verbs)
}
