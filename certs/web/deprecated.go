package web

import (
	"net"
	"net/http"

	"github.com/metasrv/metasrv/certs"
)

// ServeEither is like Serve, but accepts both HTTPS and plain HTTP.
//
// Deprecated: Use ServeTLSOrPlaintext.
func ServeEither(server *http.Server, l net.Listener, store *certs.Store) error {
	return ServeTLSOrPlaintext(server, l, store)
}
