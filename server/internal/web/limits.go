package web

import (
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Limits of the HTTP servers.
const (
	// readHeaderTimeout and readTimeout limit how long a caller may take to send the header, and
	// the whole request.
	readHeaderTimeout, readTimeout = 5 * time.Second, 10 * time.Second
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
		handler.ServeHTTP(w, r)
	})
	return s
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
