package influx

import "net/http"

// ServeHTTP serves a write request of InfluxDB 1.
//
// Deprecated: Use Register.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.serveWrite(w, r, r.URL.Query().Get("db"), r.URL.Query().Get("rp"), errorBodyV1)
}
