package influx

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
)

// requestError is a client error with its HTTP status code.
type requestError struct {
	status int
	text   string
	// line is the number of the first invalid line, or 0.
	line int
}

// Error implements error.
func (e *requestError) Error() string { return e.text }

func requestErrorf(status int, format string, args ...any) error {
	return &requestError{status: status, text: fmt.Sprintf(format, args...)}
}

// errorBodyFunc builds the JSON response body for an error.
type errorBodyFunc func(status int, e error) any

// errorBodyV1 returns the error in the format of InfluxDB 1.
func errorBodyV1(_ int, err error) any {
	a := struct {
		Error string `json:"error"`
		// Line is the 1-based number of the first invalid line.
		Line int `json:"line,omitempty"`
	}{Error: err.Error()}
	if e, ok := errors.AsType[*requestError](err); ok {
		a.Line = e.line
	}
	return a
}

// errorBodyV2 returns the error in the format of InfluxDB 2.
func errorBodyV2(status int, err error) any {
	code := "internal error"
	switch status {
	case http.StatusBadRequest, http.StatusUnsupportedMediaType, http.StatusRequestTimeout:
		code = "invalid"
	case http.StatusNotFound:
		code = "not found"
	case http.StatusMethodNotAllowed:
		code = "method not allowed"
	case http.StatusRequestEntityTooLarge:
		code = "request too large"
	case http.StatusServiceUnavailable:
		code = "unavailable"
	}
	return map[string]string{"code": code, "message": err.Error()}
}

func (h *Handler) writeError(w http.ResponseWriter, r *http.Request, err error, errorBody errorBodyFunc) {
	code := http.StatusInternalServerError
	if e, ok := errors.AsType[*requestError](err); ok {
		code = e.status
	}
	if code == http.StatusInternalServerError && isTemporary(err) {
		code = http.StatusServiceUnavailable
		w.Header().Set("Retry-After", "1")
	}
	overloaded, refused := errors.AsType[*cluster.OverloadedError](err)
	if refused {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(overloaded.RetryAfter.Seconds()))))
	}
	spans.MarkFailed(trace.SpanFromContext(r.Context()), strconv.Itoa(code))
	// Don't log overload errors, because the store already logs them with a rate limit.
	if code >= http.StatusInternalServerError && !refused {
		h.cfg.Logger.Warn("write failed", "path", r.URL.Path, "error", err)
	}
	writeJSON(w, code, errorBody(code, err))
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	text, err := json.Marshal(body)
	if err != nil {
		status = http.StatusInternalServerError // unreachable: all bodies can be marshaled
	}
	w.Header().Set("Content-Type", "application/json")
	// Set Content-Length, so that a client that is still uploading can tell when the response is
	// complete.
	w.Header().Set("Content-Length", strconv.Itoa(len(text)+1))
	w.WriteHeader(status)
	_, _ = w.Write(append(text, '\n')) // if the client has gone, the error doesn't matter
}

// isTemporary reports whether a retry of the same request may succeed.
func isTemporary(err error) bool {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		switch e.Kind {
		case metasrv.KindUnavailable, metasrv.KindResourceExhausted, metasrv.KindAborted:
			return true
		}
	}
	switch status.Code(err) {
	case codes.Unavailable, codes.DeadlineExceeded, codes.ResourceExhausted, codes.Aborted:
		return true
	}
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, metasrv.ErrNoLiveDatanode)
}
