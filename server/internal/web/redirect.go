package web

import (
	"net/http"
	"strings"
)

// withRelativeRedirects keeps the redirects of an http.ServeMux below the path prefix of a proxy.
// The mux redirects paths such as //nodes to an absolute path.
func withRelativeRedirects(mux http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		depth := strings.Count(strings.TrimPrefix(r.URL.EscapedPath(), "/"), "/")
		mux.ServeHTTP(redirectWriter{w, "./" + strings.Repeat("../", depth)}, r)
	})
}

type redirectWriter struct {
	http.ResponseWriter
	// root leads from the request to the root of the mux.
	root string
}

func (w redirectWriter) WriteHeader(code int) {
	if path, absolute := strings.CutPrefix(w.Header().Get("Location"), "/"); absolute {
		w.Header().Set("Location", w.root+path)
	}
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap serves http.ResponseController.
func (w redirectWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
