package web

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/metasrv/metasrv/server/internal/admit"
	"github.com/metasrv/metasrv/server/internal/monitor"
)

// maxConcurrentScrapes limits concurrent /metrics requests, because each uses about 1 MB. Excess
// requests get 503.
const maxConcurrentScrapes = 16

// AuthMiddleware wraps the handler of a method, such as "GET /metrics", with access control.
type AuthMiddleware func(method string, next http.Handler) http.Handler

// NewProbes returns the handler for health checks and metrics. health serves monitor.HealthPath.
func NewProbes(live, ready func() []monitor.CheckResult, health http.Handler, metrics prometheus.Gatherer, guard AuthMiddleware) http.Handler {
	mux := http.NewServeMux()
	for method, handler := range map[string]http.Handler{
		"GET /livez":                checkHandler("livez", live),
		"GET /readyz":               checkHandler("readyz", ready),
		"GET " + monitor.HealthPath: health,
		"GET /metrics":              promhttp.HandlerFor(metrics, promhttp.HandlerOpts{MaxRequestsInFlight: maxConcurrentScrapes}),
	} {
		mux.Handle(method, guard(method, handler))
	}
	return withRelativeRedirects(mux)
}

// NewServer returns the server of the HTTP port.
func NewServer(handler http.Handler) *http.Server {
	return withLimits(&http.Server{Handler: handler, WriteTimeout: writeTimeout, MaxHeaderBytes: 64 << 10}, admit.ProcessFDBudget().MaxHTTPConns())
}

// checkHandler returns a handler that responds with 200 or 503. The body has one line per check, in
// the format of Kubernetes.
func checkHandler(name string, checks func() []monitor.CheckResult) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		var body strings.Builder
		code, result := http.StatusOK, "passed"
		for _, c := range checks() {
			if c.Err == nil {
				fmt.Fprintf(&body, "[+]%s ok\n", c.Name)
				continue
			}
			code, result = http.StatusServiceUnavailable, "failed"
			fmt.Fprintf(&body, "[-]%s failed: %s\n", c.Name, c.Err)
		}
		fmt.Fprintf(&body, "%s check %s\n", name, result)
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.WriteHeader(code)
		_, _ = w.Write([]byte(body.String())) // fails only if the client has disconnected
	}
}
