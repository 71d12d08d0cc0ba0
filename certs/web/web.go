// Package web encrypts HTTP connections with the certificates of package certs. Clients need no
// certificate for the handshake, because platforms send none with health checks.
package web

import (
	"context"
	"io"
	"net"
	"net/http"

	"github.com/metasrv/metasrv/certs"
)

// Serve serves encrypted requests until the server is closed.
func Serve(server *http.Server, l net.Listener, store *certs.Store) error {
	return serve(server, l, store, refusePlaintext)
}

// ServeEither is like Serve, but clients decide whether they encrypt.
func ServeEither(server *http.Server, l net.Listener, store *certs.Store) error {
	return serve(server, l, store, nil)
}

// refusePlaintext responds as an HTTPS server of package http does.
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
		// The server of package http knows only the state of a *tls.Conn.
		if conn, is := r.Context().Value(connKey{}).(*certs.Accepted); is {
			r.TLS = conn.TLS()
		}
		next.ServeHTTP(w, r)
	})
	return server.Serve(certs.Listener{Listener: l, Config: store.ServerIfGiven, Refuse: refuse, Store: store})
}

// NeedCertificate returns a handler that refuses requests without a client certificate. isOpen
// reports whether a path needs none.
func NeedCertificate(next http.Handler, isOpen func(path string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isOpen(r.URL.Path) && (r.TLS == nil || len(r.TLS.VerifiedChains) == 0) {
			http.Error(w, "this needs a client certificate; only health checks need none", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
