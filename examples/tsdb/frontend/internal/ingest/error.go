package ingest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/internal/spans"
)

// RequestError is an error with its HTTP status code.
type RequestError struct {
	Status int
	Text   string
	// Line is the number of the first invalid line, or 0.
	Line int
}

// Error implements error.
func (e *RequestError) Error() string { return e.Text }

// Errorf returns a RequestError.
func Errorf(status int, format string, args ...any) error {
	return &RequestError{Status: status, Text: fmt.Sprintf(format, args...)}
}

// ErrorWriter writes an error response in the format of a protocol.
type ErrorWriter func(w http.ResponseWriter, status int, err error)

// Fail responds with err. Unless err is a RequestError, the status is 413, 429, 500 or 503.
func (rc *Receiver) Fail(w http.ResponseWriter, r *http.Request, err error, respond ErrorWriter) {
	if errors.Is(err, cluster.ErrWriteTooLarge) {
		err = Errorf(http.StatusRequestEntityTooLarge, "%s: %s", err, rc.cfg.TooLargeAdvice)
	}
	code := http.StatusInternalServerError
	if e, ok := errors.AsType[*RequestError](err); ok {
		code = e.Status
	}
	if throttled, ok := errors.AsType[*client.ThrottledError](err); ok {
		code = http.StatusTooManyRequests
		if !cluster.StoredNothing(err) {
			code = http.StatusServiceUnavailable // Prometheus drops a batch after a 429
		}
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(throttled.RetryAfter.Seconds()))))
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
		rc.cfg.Logger.Warn("write failed", "path", r.URL.Path, "error", err)
	}
	respond(w, code, err)
}

// Respond sends text and a line break.
func Respond(w http.ResponseWriter, status int, contentType string, text []byte) {
	w.Header().Set("Content-Type", contentType)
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
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, metasrv.ErrNoLiveDatanode) ||
		errors.Is(err, metasrv.ErrSchemaNotRestored) || errors.Is(err, metasrv.ErrClusterMismatch)
}
