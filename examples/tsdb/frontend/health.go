package frontend

import (
	"io"
	"net/http"
	"strings"
)

// healthPath is the HTTP path for health checks.
const healthPath = "/health"

// serveHealth responds with InfluxDB's JSON to clients that expect it, and with "ok" to all others.
// InfluxDB's Go client sends no Accept header.
func serveHealth(w http.ResponseWriter, r *http.Request) {
	body := "ok"
	if strings.Contains(r.UserAgent(), "influx") || strings.Contains(r.Header.Get("Accept"), "application/json") {
		w.Header().Set("Content-Type", "application/json")
		body = `{"name":"tsdb","message":"ready for writes","status":"pass","checks":[],"version":"` + Version + `"}`
	}
	_, _ = io.WriteString(w, body+"\n") // if the client has gone, the error doesn't matter
}
