package influx_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/influx"
)

// busyStore refuses all writes.
type busyStore struct{ influx.Store }

func (busyStore) FindSchema(_ context.Context, schema string) (string, error) { return schema, nil }

func (busyStore) Name(_, table string) metasrv.TableName { return metasrv.TableName{Table: table} }

func (busyStore) Reserve() *cluster.Reservation { return new(cluster.Cluster).Reserve() }

func (busyStore) Busy(int) bool { return true }

func (busyStore) Table(context.Context, metasrv.TableName) (*cluster.Table, error) {
	return nil, metasrv.ErrTableNotFound
}

func (busyStore) Overloaded(context.Context, int, ...cluster.Insert) error {
	return &cluster.OverloadedError{RetryAfter: 6500 * time.Millisecond}
}

// TestOverloadTellsWhenToTryAgain checks that the response to a refused write has a Retry-After
// header.
func TestOverloadTellsWhenToTryAgain(t *testing.T) {
	mux := http.NewServeMux()
	influx.New(busyStore{}, influx.Config{}).Register(mux)
	server := httptest.NewServer(mux)
	defer server.Close()
	for _, path := range []string{"/write?db=public", "/api/v2/write?bucket=public"} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL+path, strings.NewReader("cpu busy=1 1\n"))
		if err != nil {
			t.Fatal(err)
		}
		response, err := server.Client().Do(request)
		if err != nil {
			t.Fatal(err)
		}
		if err := response.Body.Close(); err != nil {
			t.Error(err)
		}
		if after := response.Header.Get("Retry-After"); response.StatusCode != http.StatusServiceUnavailable || after != "7" {
			t.Errorf("%s: %s, Retry-After %q, want 503 and 7", path, response.Status, after)
		}
	}
}

// slowStore counts the writes whose bodies are about to be parsed, and holds them up.
type slowStore struct {
	busyStore

	parsing *atomic.Int32
	resume  chan struct{}
}

func (s slowStore) Busy(int) bool {
	s.parsing.Add(1)
	<-s.resume
	return true
}

// TestLargeBodiesAreParsedInTurn sends many large bodies at once. Only as many as there are
// processors are parsed at a time. A small body doesn't wait.
func TestLargeBodiesAreParsedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := slowStore{parsing: new(atomic.Int32), resume: make(chan struct{})}
		mux := http.NewServeMux()
		influx.New(store, influx.Config{}).Register(mux)
		send := func(lines int) {
			body := strings.NewReader(strings.Repeat("cpu busy=1 1\n", lines))
			resp := httptest.NewRecorder()
			mux.ServeHTTP(resp, httptest.NewRequest(http.MethodPost, "/write?db=public", body))
			if resp.Code != http.StatusServiceUnavailable {
				t.Errorf("%d lines: status %d, want 503", lines, resp.Code)
			}
		}
		processors := runtime.GOMAXPROCS(0)
		for range 10 * processors {
			go send(10_000)
		}
		synctest.Wait()
		if n := int(store.parsing.Load()); n != processors {
			t.Errorf("%d large bodies are parsed at a time, want %d", n, processors)
		}
		go send(1)
		synctest.Wait()
		if n := int(store.parsing.Load()); n != processors+1 {
			t.Errorf("%d bodies are parsed with a small one, want %d", n, processors+1)
		}
		close(store.resume)
		synctest.Wait()
		if n := int(store.parsing.Load()); n != 10*processors+1 {
			t.Errorf("%d bodies were looked at, want %d", n, 10*processors+1)
		}
	})
}
