package console

import (
	"context"
	"html"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestProductionList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&fakeAPI{})
		body := wantPage(t, console, "/production?waive=tls", html.EscapeString(markup), `tls <span class="state waived">`, "production check --waive tls")
		if len(body) > 50_000 || strings.Contains(body, markup) {
			t.Errorf("the page has %d bytes, and markup at %d", len(body), strings.Index(body, markup))
		}
		if w := serve(console, http.MethodGet, "/production?waive=tsl"); w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), "cluster-id, tls") {
			t.Errorf("a wrong waiver gets %d: %s", w.Code, w.Body)
		}
		wantPage(t, New(&fakeAPI{before: func(_ context.Context, method string, _ bool) error {
			if method == "GetProtection" {
				return status.Error(codes.Internal, "the disk is on fire")
			}
			return nil
		}}), "/production", `replicas <span class="state unknown">`, "the disk is on fire")
	})
}
