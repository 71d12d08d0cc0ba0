package server

import (
	"errors"
	"net/http"

	"google.golang.org/grpc/peer"

	"github.com/metasrv/metasrv"
)

// httpAddr is the address of an HTTP client.
type httpAddr string

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return string(a) }

// protect returns a handler that answers only callers with a role for an HTTP method, such as "GET
// /metrics". Others get 401, 403, or 503 if this member can't check their token now.
func (s *services) protect(method string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := s.gate.admit(r.Context(), method, credential{authorization: r.Header.Values(authorizationKey), tls: r.TLS})
		s.audit(peer.NewContext(r.Context(), &peer.Peer{Addr: httpAddr(r.RemoteAddr)}), method, caller, r, err)
		switch {
		case err == nil:
			next.ServeHTTP(w, r)
		case errors.Is(err, metasrv.ErrUnauthenticated):
			w.Header().Set("WWW-Authenticate", "Bearer")
			http.Error(w, err.Error(), http.StatusUnauthorized)
		case errors.Is(err, metasrv.ErrPermissionDenied):
			http.Error(w, err.Error(), http.StatusForbidden)
		default:
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
}
