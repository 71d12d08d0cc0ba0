package frontend

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// healthPath is the HTTP path for health checks.
const healthPath = "/health"

func serveHealth(w http.ResponseWriter, r *http.Request) { respondHealth(w, r, "") }

// respondHealth responds with InfluxDB's JSON to clients that expect it, and with "ok" or the
// problem to all others. InfluxDB's Go client sends no Accept header.
func respondHealth(w http.ResponseWriter, r *http.Request, problem string) {
	body, status, code := "ok", "pass", http.StatusOK
	if problem != "" {
		body, status, code = problem, "fail", http.StatusServiceUnavailable
	}
	if strings.Contains(r.UserAgent(), "influx") || strings.Contains(r.Header.Get("Accept"), "application/json") {
		w.Header().Set("Content-Type", "application/json")
		body = `{"name":"tsdb","message":"` + cmp.Or(problem, "ready for writes") + `","status":"` + status + `","checks":[],"version":"` + Version + `"}`
	}
	w.WriteHeader(code)
	_, _ = io.WriteString(w, body+"\n") // if the client has gone, the error doesn't matter
}

// readiness tells load balancers and clients whether to use this frontend. An outage of metasrv
// doesn't change it, because writes go on with the cached routes.
type readiness struct {
	needsRegistration    bool
	registered, stopping atomic.Bool
}

func (s *readiness) markRegistered(uint64) { s.registered.Store(true) }

// wrap fails health checks before the registration and during a stop. A stopping frontend also asks
// its clients to close their connections. If it closed them itself, it would lose the requests that
// are on their way.
func (s *readiness) wrap(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		stopping := s.stopping.Load()
		if stopping {
			w.Header().Set("Connection", "close")
		}
		switch {
		case r.URL.Path == healthPath && stopping:
			respondHealth(w, r, "the frontend is stopping")
		case r.URL.Path == healthPath && s.needsRegistration && !s.registered.Load():
			respondHealth(w, r, "the frontend has not registered with metasrv yet")
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// stopMargin is how much longer than the write timeout a stopping frontend waits for requests.
const stopMargin = 5 * time.Second

// stop goes on serving during delay. Then it refuses new requests, and waits for the others.
func (f *frontend) stop(delay time.Duration, shutDownSQL func(context.Context) error) error {
	f.config.Logger.Info("frontend stops", "shutdown_delay", delay)
	f.probe.MarkStopping()
	f.ready.stopping.Store(true)
	time.Sleep(delay)
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(f.config.Timeout, cluster.DefaultTimeout)+stopMargin)
	defer cancel()
	sqlStopped := make(chan error)
	go func() { sqlStopped <- shutDownSQL(ctx) }()
	err := f.http.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = f.http.Close()
	}
	return errors.Join(err, <-sqlStopped)
}
