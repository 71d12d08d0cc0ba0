package server

import (
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// Limits of the HTTP ports. Supervisors and scrapers have one or two connections each. They send a
// request at least every few minutes.
const (
	// httpHeaderTime and httpRequestTime limit how long a caller may take to send the header, and
	// the whole request.
	httpHeaderTime, httpRequestTime = 5 * time.Second, 10 * time.Second
	// httpAnswerTime limits how long a caller may take to read the response.
	httpAnswerTime = time.Minute
	// httpIdleTime is how long a connection stays open after its last request.
	httpIdleTime = 5 * time.Minute
	// maxIdleHTTP is the number of connections that may stay open between requests. Above it, each
	// connection is closed after its response.
	maxIdleHTTP = 100
)

// limitHTTP limits the time and the idle connections of callers. It never refuses a request,
// because a supervisor must always get its response. So above most connections, it closes the
// connection that has been quiet for the longest time.
func limitHTTP(s *http.Server, most int) *http.Server {
	s.ReadHeaderTimeout, s.ReadTimeout, s.IdleTimeout = httpHeaderTime, httpRequestTime, httpIdleTime
	open := &httpConns{most: most}
	s.ConnState = open.note
	handler := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if open.count() > maxIdleHTTP {
			w.Header().Set("Connection", "close")
		}
		handler.ServeHTTP(w, r)
	})
	return s
}

// httpConns has the open connections of an HTTP port, in the order of their last activity.
type httpConns struct {
	most int

	mu    sync.Mutex
	conns []net.Conn
}

func (h *httpConns) note(conn net.Conn, state http.ConnState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := slices.Index(h.conns, conn)
	if i >= 0 {
		h.conns = slices.Delete(h.conns, i, i+1)
	}
	if state == http.StateClosed || state == http.StateHijacked || i < 0 && state != http.StateNew {
		return
	}
	if h.conns = append(h.conns, conn); len(h.conns) > h.most {
		_ = h.conns[0].Close()
		h.conns = slices.Delete(h.conns, 0, 1)
	}
}

func (h *httpConns) count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.conns)
}
