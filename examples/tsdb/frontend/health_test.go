package frontend

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/metasrv/metasrv/client/startup"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

func TestHealthFromStartToStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := &readiness{needsRegistration: true}
		// The handler takes as long as the query says.
		f := &frontend{ready: ready, http: &http.Server{Handler: ready.wrap(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			takes, _ := time.ParseDuration(r.URL.RawQuery)
			time.Sleep(takes)
		}))}}
		f.probe, f.config.Logger = &startup.Probe{}, slog.New(slog.DiscardHandler)
		listener := bufconn.Listen(1 << 16)
		go f.http.Serve(listener)
		c := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return listener.DialContext(ctx) }}}
		expect := func(path string, status int, closes bool) {
			t.Helper()
			resp, err := c.Post("http://frontend.test"+path, "text/plain", nil)
			if err != nil {
				t.Fatal(err)
			}
			io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if resp.StatusCode != status || resp.Close != closes {
				t.Errorf("%s: status %d, closes the connection: %t", path, resp.StatusCode, resp.Close)
			}
		}
		expect(healthPath, http.StatusServiceUnavailable, false)
		ready.markRegistered(1)
		expect(healthPath, http.StatusOK, false)

		stopped := make(chan error)
		go func() { stopped <- f.stop(5*time.Second, context.Context.Err) }()
		time.Sleep(4 * time.Second)
		if passes, reason := f.probe.Ready(); passes || reason != "the node is stopping" {
			t.Errorf("/readyz passes: %t, %s", passes, reason)
		}
		expect("/write", http.StatusOK, true)
		expect(healthPath, http.StatusServiceUnavailable, true)
		expect("/write?"+cluster.DefaultTimeout.String(), http.StatusOK, true)
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
}
