package web

import (
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Limits of the HTTP servers.
const (
	// readHeaderTimeout and readTimeout limit how long a caller may take to send the header, and
	// each bodyPartBytes of the body.
	readHeaderTimeout, readTimeout = 5 * time.Second, 10 * time.Second
	bodyPartBytes                  = 1 << 20
	// writeTimeout limits how long a caller may take to read the response.
	writeTimeout = time.Minute
	// idleTimeout is how long a connection stays open after its last request.
	idleTimeout = 5 * time.Minute
	// maxIdleConns is the number of connections that may stay open between requests. Above it, each
	// connection is closed after its response.
	maxIdleConns = 100
)

// withLimits sets timeouts and connection limits on s. Above maxConns, the server closes its least
// recently active connection, and prefers an idle one to a watch. New connections are never
// rejected, because health probes must always get through.
func withLimits(s *http.Server, maxConns int) *http.Server {
	s.ReadHeaderTimeout, s.ReadTimeout, s.IdleTimeout = readHeaderTimeout, readTimeout, idleTimeout
	open := &httpConns{maxConns: maxConns}
	s.ConnState = open.track
	handler := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if open.count() > maxIdleConns {
			w.Header().Set("Connection", "close")
		}
		if r.ContentLength < 0 || r.ContentLength > bodyPartBytes {
			r = r.WithContext(r.Context()) // the server needs its own Body
			r.Body = &flowingBody{ReadCloser: r.Body, conn: http.NewResponseController(w)}
		}
		handler.ServeHTTP(w, r)
	})
	return s
}

// flowingBody renews the read deadline after each bodyPartBytes.
type flowingBody struct {
	io.ReadCloser
	conn *http.ResponseController
	// partBytes counts the bytes since the last renewal.
	partBytes int
}

func (b *flowingBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.partBytes += n
	// After the end of the body, a deadline would cancel a handler that waits.
	if err == nil && b.partBytes >= bodyPartBytes {
		b.partBytes = 0
		_ = b.conn.SetReadDeadline(time.Now().Add(readTimeout)) // fails only if the connection is closed
	}
	return n, err
}

// httpConns tracks the open connections of an HTTP server in LRU order.
type httpConns struct {
	maxConns int

	mu    sync.Mutex
	conns []httpConn
}

type httpConn struct {
	net.Conn
	idle bool
}

func (h *httpConns) track(conn net.Conn, state http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.IndexFunc(h.conns, func(c httpConn) bool { return c.Conn == conn })
	if i >= 0 {
		h.conns = slices.Delete(h.conns, i, i+1)
	}
	if state == http.StateClosed || state == http.StateHijacked || i < 0 && state != http.StateNew {
		return
	}
	if h.conns = append(h.conns, httpConn{conn, state == http.StateIdle}); len(h.conns) > h.maxConns {
		i = max(0, slices.IndexFunc(h.conns, func(c httpConn) bool { return c.idle }))
		_ = h.conns[i].Close()
		h.conns = slices.Delete(h.conns, i, i+1)
	}
}

func (h *httpConns) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.conns)
}
