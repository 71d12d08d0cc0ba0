package influx

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// discardTime is how long the handler reads the rest of a body that it has refused.
const discardTime = 5 * time.Second

// idleTimeoutReader reads from a connection. It limits how long the client may send nothing.
type idleTimeoutReader struct {
	from    io.Reader
	conn    *http.ResponseController
	timeout time.Duration
}

// Read implements io.Reader.
func (p *idleTimeoutReader) Read(b []byte) (int, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(p.timeout)) // in tests, there may be no connection
	return p.from.Read(b)
}

// reservedReader reserves memory for the bytes that it reads.
type reservedReader struct {
	from     io.Reader
	reserved *cluster.Reservation
}

// Read implements io.Reader.
func (r *reservedReader) Read(b []byte) (int, error) {
	n, err := r.from.Read(b)
	if refusal := r.reserved.Grow(n); refusal != nil {
		return 0, refusal
	}
	return n, err
}

// body reads the request body and decompresses it. Its bytes count for the reservation.
func (h *Handler) body(w http.ResponseWriter, r *http.Request, reserved *cluster.Reservation) ([]byte, error) {
	encoding := strings.ToLower(r.Header.Get("Content-Encoding"))
	if encoding != "" && encoding != "identity" && encoding != "gzip" {
		return nil, refuse(http.StatusUnsupportedMediaType, "Content-Encoding %q is not supported, use gzip", encoding)
	}
	tooLarge := refuse(http.StatusRequestEntityTooLarge, "the body has more than %d bytes: send its lines in several requests", h.cfg.MaxBody)
	if r.ContentLength > h.cfg.MaxBody {
		return nil, tooLarge
	}
	conn := http.NewResponseController(w)
	// Without a deadline, the server notices when the client closes the connection later.
	defer func() { _ = conn.SetReadDeadline(time.Time{}) }()
	sent := &idleTimeoutReader{from: http.MaxBytesReader(w, r.Body, h.cfg.MaxBody), conn: conn, timeout: h.cfg.BodyTimeout}
	body, err := h.readAll(sent, encoding == "gzip", reserved)
	if _, large := errors.AsType[*http.MaxBytesError](err); large || int64(len(body)) > h.cfg.MaxBody {
		return nil, tooLarge
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, refuse(http.StatusRequestTimeout, "no part of the body arrived for %s", h.cfg.BodyTimeout)
	}
	if overloaded, ok := errors.AsType[*cluster.OverloadedError](err); ok {
		return nil, overloaded
	}
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "the body can't be read: %s", err)
	}
	return body, nil
}

// readAll reads and decompresses a body. It reads at most one byte more than Config.MaxBody.
func (h *Handler) readAll(from io.Reader, gzipped bool, reserved *cluster.Reservation) ([]byte, error) {
	if gzipped {
		z, err := gzip.NewReader(from)
		if err != nil {
			return nil, err
		}
		defer z.Close() //nolint:errcheck // it only reads
		from = z
	}
	return io.ReadAll(io.LimitReader(&reservedReader{from, reserved}, h.cfg.MaxBody+1))
}

// discard sends the response and then reads the rest of the request body for a short time. Many
// clients read the response only after they have sent the whole body. If the rest doesn't arrive in
// time, discard ends the request with a panic that makes the server close the connection.
func (h *Handler) discard(w http.ResponseWriter, r *http.Request) {
	conn := http.NewResponseController(w)
	if conn.Flush() != nil || conn.SetReadDeadline(time.Now().Add(min(discardTime, h.cfg.BodyTimeout))) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		// The deadline stays. Without it, the server would wait for the rest of the body for ever.
		panic(http.ErrAbortHandler)
	}
	_ = conn.SetReadDeadline(time.Time{})
}
