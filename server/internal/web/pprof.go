package web

import (
	"net/http"
	"net/http/pprof"

	"github.com/metasrv/metasrv/server/internal/admit"
)

// NewProfiler returns the server for Go's profiler. The profiler shows what the process does, and
// can slow it down. So it has its own port, which is on loopback and off by default.
func NewProfiler(guard Guard) *http.Server {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	// The caller chooses how long a profile or a trace takes, so there is no time limit for
	// writing.
	return limitHTTP(&http.Server{Handler: guard("GET /debug/pprof/", mux)}, admit.OpenFileBudget().MaxHTTP()/4+1)
}
