// Package keyhttp serves the reads and writes of single keys over HTTP. With it, a test drives a
// client library in another process, which has the library's own dialers and defaults.
package keyhttp

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
)

// Store has a value for each key. An absent key has an empty value. After an error, the outcome of
// a write is unknown.
type Store interface {
	Write(ctx context.Context, key, value string) error
	Read(ctx context.Context, key string) (string, error)
}

// Handle serves a store at PUT and GET /NAME/KEY.
func Handle(mux *http.ServeMux, name string, store Store) {
	mux.HandleFunc("PUT /"+name+"/{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := io.ReadAll(r.Body)
		if err == nil {
			err = store.Write(r.Context(), r.PathValue("key"), string(value))
		}
		respond(w, "", err)
	})
	mux.HandleFunc("GET /"+name+"/{key}", func(w http.ResponseWriter, r *http.Request) {
		value, err := store.Read(r.Context(), r.PathValue("key"))
		respond(w, value, err)
	})
}

func respond(w http.ResponseWriter, value string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	_, _ = io.WriteString(w, value) // the caller sees a short response
}

// Client is a Store that another process serves with Handle.
type Client struct {
	HTTP *http.Client
	// URL ends with the name of the store.
	URL string
}

// Write implements Store.
func (c Client) Write(ctx context.Context, key, value string) error {
	_, err := c.call(ctx, http.MethodPut, key, value)
	return err
}

// Read implements Store.
func (c Client) Read(ctx context.Context, key string) (string, error) {
	return c.call(ctx, http.MethodGet, key, "")
}

func (c Client) call(ctx context.Context, method, key, value string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, c.URL+"/"+key, strings.NewReader(value))
	if err != nil {
		return "", err
	}
	response, err := c.HTTP.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		return "", errors.New(strings.TrimSpace(string(body)))
	}
	return string(body), err
}
