package ingest

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

func TestWaitingForARestoreIsTemporary(t *testing.T) {
	for _, cause := range []error{metasrv.ErrSchemaNotRestored, metasrv.ErrClusterMismatch} {
		if err := fmt.Errorf("add a column: %w", cause); !isTemporary(err) {
			t.Errorf("%v isn't temporary", err)
		}
	}
}

func TestOnlyAWriteWithoutEffectGets429(t *testing.T) {
	var rc Receiver
	rc.cfg.Logger = slog.New(slog.DiscardHandler)
	throttled := &client.ThrottledError{RetryAfter: time.Minute}
	for want, err := range map[int]error{
		http.StatusTooManyRequests:    throttled,
		http.StatusServiceUnavailable: fmt.Errorf("%w; %w", throttled, cluster.ErrPartlyStored),
	} {
		w, request := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/write", http.NoBody)
		rc.Fail(w, request, err, func(w http.ResponseWriter, status int, _ error) { w.WriteHeader(status) })
		if w.Code != want || w.Header().Get("Retry-After") != "60" {
			t.Errorf("%v: status %d with %v, want %d", err, w.Code, w.Header(), want)
		}
	}
}
