package ingest

import (
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// drainTimeout limits how long the handler drains the body of a rejected request.
const drainTimeout = 5 * time.Second

// readCopies is how many times its own size a body needs while io.ReadAll reads it.
const readCopies = 3

// idleTimeoutReader is a reader that fails if the client sends nothing for the duration of timeout.
type idleTimeoutReader struct {
	src     io.Reader
	conn    *http.ResponseController
	timeout time.Duration
}

// Read implements io.Reader.
func (p *idleTimeoutReader) Read(b []byte) (int, error) {
	_ = p.conn.SetReadDeadline(time.Now().Add(p.timeout)) // in tests, there may be no connection
	return p.src.Read(b)
}

// memoryAccountingReader charges every byte that it reads to a memory reservation, and fails if the
// budget is exhausted.
type memoryAccountingReader struct {
	src         io.Reader
	reservation *cluster.Reservation
}

// Read implements io.Reader.
func (r *memoryAccountingReader) Read(b []byte) (int, error) {
	n, err := r.src.Read(b)
	if refusal := r.reservation.Grow(readCopies * n); refusal != nil {
		return 0, refusal
	}
	return n, err
}

// TooLarge returns the error for a body above Config.MaxBody.
func (rc *Receiver) TooLarge() error {
	return Errorf(http.StatusRequestEntityTooLarge, "the body has more than %d bytes: %s", rc.cfg.MaxBody, rc.cfg.TooLargeAdvice)
}

// ReadBody reads the request body, decompresses it if it is gzipped, and charges its size to the
// memory reservation.
func (rc *Receiver) ReadBody(w http.ResponseWriter, r *http.Request, gzipped bool, reservation *cluster.Reservation) ([]byte, error) {
	if r.ContentLength > rc.cfg.MaxBody {
		return nil, rc.TooLarge()
	}
	conn := http.NewResponseController(w)
	// Clear the read deadline afterwards. An expired deadline would break the background read with
	// which net/http detects a client disconnect.
	defer func() { _ = conn.SetReadDeadline(time.Time{}) }()
	sent := &idleTimeoutReader{src: http.MaxBytesReader(w, r.Body, rc.cfg.MaxBody), conn: conn, timeout: rc.cfg.BodyTimeout}
	body, err := rc.readAll(sent, gzipped, reservation)
	if _, large := errors.AsType[*http.MaxBytesError](err); large || int64(len(body)) > rc.cfg.MaxBody {
		return nil, rc.TooLarge()
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, Errorf(http.StatusRequestTimeout, "no part of the body arrived for %s", rc.cfg.BodyTimeout)
	}
	if _, overloaded := errors.AsType[*cluster.OverloadedError](err); overloaded || errors.Is(err, cluster.ErrWriteTooLarge) {
		return nil, err
	}
	if err != nil {
		return nil, Errorf(http.StatusBadRequest, "the body can't be read: %s", err)
	}
	return body, reservation.Grow((1 - readCopies) * len(body))
}

// readAll reads the body, decompressing it if needed. It stops after Config.MaxBody+1 bytes, so
// that the caller can detect an oversized body.
func (rc *Receiver) readAll(src io.Reader, gzipped bool, reservation *cluster.Reservation) ([]byte, error) {
	if gzipped {
		z, err := gzip.NewReader(src)
		if err != nil {
			return nil, err
		}
		defer z.Close() //nolint:errcheck // it only reads
		src = z
	}
	return io.ReadAll(io.LimitReader(&memoryAccountingReader{src, reservation}, rc.cfg.MaxBody+1))
}

// drainBody flushes the response and then drains the request body, because many clients read the
// response only after sending everything. If draining times out, it closes the connection by
// panicking with http.ErrAbortHandler.
func (rc *Receiver) drainBody(w http.ResponseWriter, r *http.Request) {
	conn := http.NewResponseController(w)
	if conn.Flush() != nil || conn.SetReadDeadline(time.Now().Add(min(drainTimeout, rc.cfg.BodyTimeout))) != nil {
		return
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		// Abort with the read deadline still set. Otherwise net/http would wait forever for the
		// rest of the body.
		panic(http.ErrAbortHandler)
	}
	_ = conn.SetReadDeadline(time.Time{})
}
