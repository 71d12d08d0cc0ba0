package access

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

// AuthorizeHTTP wraps next with authorization for method, such as "GET /metrics". Rejected requests
// get 401 or 403, or 503 if the member temporarily can't verify the token.
func AuthorizeHTTP(authorizer *Authorizer, auditor *Auditor, method string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		caller, err := authorizer.Authorize(r.Context(), method, Credential{Authorization: r.Header.Values(AuthorizationKey), tls: r.TLS})
		auditor.Record(peer.NewContext(r.Context(), &peer.Peer{Addr: httpAddr(r.RemoteAddr)}), method, caller, r, err)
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
