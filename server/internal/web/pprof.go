package web

import (
	"net/http"
	"net/http/pprof"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// NewProfiler returns the pprof server. Profiling exposes internals and can slow the process, so it
// uses a separate loopback port that is off by default.
func NewProfiler(guard AuthMiddleware) *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	// Set no WriteTimeout, because the client chooses the duration of a profile or trace.
	return withLimits(&http.Server{Handler: guard("GET /debug/pprof/", mux)}, admit.ProcessFDBudget().MaxHTTPConns()/4+1)
}
