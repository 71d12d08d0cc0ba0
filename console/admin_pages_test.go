package console

import (
	"context"
	"html"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func TestViewersDoNotShareThePagesOfOperators(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&fakeAPI{before: func(ctx context.Context, method string, _ bool) error {
			restricted := method == "ListCalls" || method == "GetBackupStatus"
			if md, _ := metadata.FromOutgoingContext(ctx); restricted && !slices.Contains(md["authorization"], "Bearer operator") {
				return status.Error(codes.PermissionDenied, "denied")
			}
			return nil
		}})
		for target, prefix := range map[string]string{"/audit": "<q>", "/backups": "has failed: "} {
			w := serve(console, http.MethodGet, target, "Authorization", "Bearer operator")
			if !strings.Contains(w.Body.String(), prefix+html.EscapeString(markup)) {
				t.Errorf("an operator gets %d: %.3000s", w.Code, w.Body)
			}
			w = serve(console, http.MethodGet, target, "Authorization", "Bearer reader")
			if body := w.Body.String(); w.Code != http.StatusForbidden || strings.Contains(body, prefix) || strings.Contains(body, "data-refresh") {
				t.Errorf("a reader gets %d: %.3000s", w.Code, body)
			}
		}
	})
}

func TestPagesWithCapacityUnitsExplainThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console := New(&fakeAPI{})
		for _, target := range []string{"/", "/load", "/nodes", "/nodes/1", "/tables/t", "/regions/1024/0"} {
			wantPage(t, console, target, "RCU: read capacity unit", "WCU: write capacity unit", `id="units"`)
		}
		if strings.Contains(wantPage(t, console, "/rules"), "RCU") {
			t.Error("a page without units explains them")
		}
	})
}

// A new setting must be added to the page.
func TestSettingsPageHasEachSetting(t *testing.T) {
	s := settingsPage{Config: &panel[*metasrvpb.GetConfigResponse]{}, Scheduler: &panel[*metasrvpb.GetSchedulerResponse]{}}
	const withoutOwnRow = 3 // maintenance, longest_lease_ms and extended_lease_ms
	if got, want := len(s.ClusterSettings()), (&metasrvpb.ClusterConfig{}).ProtoReflect().Descriptor().Fields().Len()-withoutOwnRow; got != want {
		t.Errorf("the page has %d settings of the cluster, want %d", got, want)
	}
	if got, want := len(s.SchedulerLimits()), (&metasrvpb.SchedulerLimits{}).ProtoReflect().Descriptor().Fields().Len(); got != want {
		t.Errorf("the page has %d limits of the scheduler, want %d", got, want)
	}
	for ms, want := range map[uint64]string{500: "500ms", 1500: "1.5s", 600_000: "10m", 5_400_000: "1h30m", 36_000_000: "10h"} {
		if got := exactDuration(ms); got != want {
			t.Errorf("%d ms are %s, want %s", ms, got, want)
		}
	}
}
