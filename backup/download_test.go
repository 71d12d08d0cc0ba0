package backup

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/metasrv/metasrv/internal/bucket/buckettest"
)

func TestStalledDownloadFails(t *testing.T) {
	buckettest.Start(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "100")
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		if r.Method == http.MethodGet {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	}))
	r, err := OpenFile(t.Context(), "s3://backups/a.snap")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	d, ok := r.(download)
	if !ok {
		t.Fatalf("a %T has no timeout", r)
	}
	d.timeout = 50 * time.Millisecond
	if _, err := io.ReadAll(d); err == nil || !strings.Contains(err.Error(), "stalled") {
		t.Errorf("got %v, want a stalled download", err)
	}
}
