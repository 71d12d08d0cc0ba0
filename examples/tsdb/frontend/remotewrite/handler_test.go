package remotewrite

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/snappy"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// These requests have one sample of the series {a="1"} and {b="1"}.
const (
	requestA = "\x0a\x0a\x0a\x06\x0a\x01a\x12\x011\x12\x00"
	requestB = "\x0a\x0a\x0a\x06\x0a\x01b\x12\x011\x12\x00"
)

// oldStore has one table, on datanodes that can't add columns.
type oldStore struct {
	cluster.Cluster
	table    *cluster.Table
	writeErr error
}

func (*oldStore) FindSchema(_ context.Context, name string) (string, error) { return name, nil }

func (s *oldStore) Table(context.Context, metasrv.TableName) (*cluster.Table, error) {
	if s.table == nil {
		return nil, metasrv.ErrTableNotFound
	}
	return s.table, nil
}

func (s *oldStore) CreateTable(_ context.Context, t *cluster.NewTable) error {
	s.table = &cluster.Table{Name: t.Name, Schema: t.Schema}
	return nil
}

func (*oldStore) ChangeTable(context.Context, *cluster.Table, ...*metasrvpb.TableChange) (*cluster.Table, error) {
	return nil, metasrv.ErrNodeLacksAbility
}

func (s *oldStore) Write(context.Context, ...cluster.Insert) error { return s.writeErr }

func compress(message string) io.Reader { return bytes.NewReader(snappy.Encode(nil, []byte(message))) }

func post(store Store, header string, body io.Reader) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/", body)
	if name, value, ok := strings.Cut(header, ": "); ok {
		r.Header.Set(name, value)
	}
	New(store, Config{}).ServeHTTP(w, r)
	return w
}

func TestFormats(t *testing.T) {
	for header, want := range map[string]int{
		"Content-Type: application/x-protobuf; proto=prometheus.WriteRequest":       204,
		"Content-Type: application/x-protobuf;proto=io.prometheus.write.v2.Request": 415,
		"Content-Type: application/json":                                            415,
		"Content-Encoding: zstd":                                                    415,
		"X-Prometheus-Remote-Write-Version: 0.1.0":                                  204,
		"X-Prometheus-Remote-Write-Version: 2.0.0":                                  415,
	} {
		if got := post(&oldStore{}, header, compress(requestA)); got.Code != want {
			t.Errorf("%s: %d %s, want %d", header, got.Code, got.Body, want)
		}
	}
}

func TestStatusSaysWhetherToRetry(t *testing.T) {
	store := &oldStore{}
	for _, test := range []struct {
		name     string
		body     io.Reader
		writeErr error
		want     int
	}{
		{"valid", compress(requestA), nil, 204},
		{"empty", compress(""), nil, 204},
		{"not snappy", strings.NewReader("up 1"), nil, 400},
		{"not protobuf", compress(requestA[:5]), nil, 400},
		{"a GiB after decompression", strings.NewReader("\x80\x80\x80\x80\x04"), nil, 413},
		{"stalled upload", iotest.ErrReader(os.ErrDeadlineExceeded), nil, 503},
		{"broken upload", iotest.ErrReader(io.ErrUnexpectedEOF), nil, 503},
		{"new label during an upgrade", compress(requestB), nil, 503},
		{"overload", compress(requestA), &cluster.OverloadedError{}, 503},
		{"timeout beside an invalid series", compress(requestA + "\x0a\x02\x12\x00"), context.DeadlineExceeded, 503},
		{"unknown error", compress(requestA), errors.New("failed"), 500},
	} {
		store.writeErr = test.writeErr
		if got := post(store, "", test.body); got.Code != test.want {
			t.Errorf("%s: %d %s, want %d", test.name, got.Code, got.Body, test.want)
		}
	}
}

func TestMemoryBudget(t *testing.T) {
	store := &oldStore{}
	last := store.Reserve()
	for next := last; next.Grow(1<<20) == nil; next = store.Reserve() {
		last = next
	}
	last.Release()
	if got := post(store, "", compress(strings.Repeat(requestA, 20_000))); got.Code != 503 || got.Header().Get("Retry-After") == "" {
		t.Errorf("points above the free memory: %d %v", got.Code, got.Header())
	}
	if err := last.Grow(1 << 20); err != nil {
		t.Errorf("the request has kept memory: %v", err)
	}
}

func FuzzRequest(f *testing.F) {
	f.Add(requestA + requestB)
	f.Fuzz(func(t *testing.T, message string) {
		if got := post(&oldStore{}, "", compress(message)); got.Code == http.StatusInternalServerError {
			t.Error(got.Body)
		}
	})
}
