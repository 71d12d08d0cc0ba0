// Package web serves HTTPS with the certificates of package certs. Client certificates are optional
// in the handshake, because health probes, such as those of Kubernetes, send none.
package web

import (
	"context"
	"io"
	"net"
	"net/http"

	"github.com/metasrv/metasrv/certs"
)

// Serve serves HTTPS on l until server is closed.
func Serve(server *http.Server, l net.Listener, store *certs.Store) error {
	return serve(server, l, store, refusePlaintext)
}

// ServeTLSOrPlaintext is like Serve, but accepts both HTTPS and plain HTTP.
func ServeTLSOrPlaintext(server *http.Server, l net.Listener, store *certs.Store) error {
	return serve(server, l, store, nil)
}

// refusePlaintext sends the same 400 response that a net/http TLS server sends to a plaintext
// client.
func refusePlaintext(plain net.Conn) error {
	_, _ = plain.Read(make([]byte, 1))     // the byte that was peeked
	_, _ = plain.Read(make([]byte, 4<<10)) // with an unread request, Close could discard the response
	_, _ = io.WriteString(plain, "HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n")
	return certs.ErrPlaintext
}

func serve(server *http.Server, l net.Listener, store *certs.Store, refuse func(net.Conn) error) error {
	type connKey struct{}
	outer := server.ConnContext
	server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		if outer != nil {
			ctx = outer(ctx, conn)
		}
		return context.WithValue(ctx, connKey{}, conn)
	}
	next := server.Handler
	if next == nil {
		next = http.DefaultServeMux
	}
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Set r.TLS manually, because net/http only does so if the connection is a *tls.Conn.
		if conn, is := r.Context().Value(connKey{}).(*certs.AutoTLSConn); is {
			r.TLS = conn.TLS()
		}
		next.ServeHTTP(w, r)
	})
	return server.Serve(certs.Listener{Listener: l, Config: store.ServerWithOptionalClientCert, Refuse: refuse, Store: store})
}

// NeedCertificate returns a handler that rejects requests without a verified client certificate.
// Paths for which isOpen returns true are exempt.
func NeedCertificate(next http.Handler, isOpen func(path string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isOpen(r.URL.Path) && (r.TLS == nil || len(r.TLS.VerifiedChains) == 0) {
			http.Error(w, "this needs a client certificate; only health checks need none", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
