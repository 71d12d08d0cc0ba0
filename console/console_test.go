package console

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

var allPages = []string{
	"/", "/activity", "/events?node=1&table=t", "/procedures", "/procedures/1", "/decisions", "/decisions/1", "/load?hours=168", "/nodes?from=99999", "/nodes/1",
	"/rules", "/settings", "/backups", "/audit",
	"/tables", "/tables/t?hours=168", "/regions", "/regions/1024/0", "/search?q=1", "/search?q=" + url.QueryEscape(markup),
}

func wantPage(t *testing.T, console http.Handler, target string, parts ...string) string {
	t.Helper()
	w := serve(console, http.MethodGet, target)
	body := w.Body.String()
	if w.Code != http.StatusOK || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(body, part) }) {
		t.Errorf("%s has status %d, want %q: %.2000s", target, w.Code, parts, body[max(0, strings.Index(body, "<main")):])
	}
	if policy := w.Header().Get("Content-Security-Policy"); !strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
		t.Errorf("%s has the policy %q", target, policy)
	}
	return body
}

func TestPagesOfALargeClusterAreSmallAndEscaped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		console, absolute := New(&fakeAPI{}), regexp.MustCompile(`(href|src|action)="(/|\w+:|#Zgotmpl)`)
		wantPage(t, console, "/decisions", "Measured: utilisation")
		for _, target := range allPages {
			body := wantPage(t, console, target, html.EscapeString(markup))
			if len(body) > 300_000 || strings.Contains(body, markup) || absolute.MatchString(body) {
				t.Errorf("%s has %d bytes, markup at %d, and the link %q", target, len(body), strings.Index(body, markup), absolute.FindString(body))
			}
		}
	})
}

func TestEachPanelFailsAlone(t *testing.T) {
	showsNodeList := regexp.MustCompile(`^/(load|nodes|tables/t)\?`)
	synctest.Test(t, func(t *testing.T) {
		for _, target := range allPages[:len(allPages)-2] {
			var used sync.Map
			wantPage(t, New(&fakeAPI{empty: true, before: func(_ context.Context, method string, _ bool) error {
				used.Store(method, true)
				return nil
			}}), target, "No metasrv leader", "up to 42 s old")
			used.Delete("WhoAmI")
			for failing := range used.Range {
				body := wantPage(t, New(&fakeAPI{empty: true, before: func(_ context.Context, method string, _ bool) error {
					if method == failing {
						return status.Error(codes.Internal, "the disk is on fire")
					}
					return nil
				}}), target)
				// These reads only add details to some pages.
				optional := failing == "ListMembers" && target != "/" || failing == "ListProcedures" && strings.Contains(target, "hours") ||
					failing == "GetTable" && strings.HasPrefix(target, "/regions") ||
					failing == "ListNodes" && !showsNodeList.MatchString(target)
				if !optional && !strings.Contains(body, "The disk is on fire.") {
					t.Errorf("%s doesn't say that %s has failed", target, failing)
				}
			}
		}
	})
}

func TestViewersShareASlowRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		console := New(&fakeAPI{before: func(_ context.Context, method string, isStale bool) error {
			if method == "GetDecision" && !isStale {
				calls.Add(1)
				time.Sleep(2 * panelTimeout)
			}
			return nil
		}})
		var viewers sync.WaitGroup
		for range 20 {
			viewers.Go(func() {
				wantPage(t, console, "/decisions/1", "not responded within 2s", "up to 42 s old", "Alternatives")
			})
		}
		viewers.Wait()
		time.Sleep(3 * time.Second)
		if body := wantPage(t, console, "/decisions/1"); strings.Contains(body, "not responded") || calls.Load() != 1 {
			t.Errorf("the refresh has not got the result of one shared call; there were %d", calls.Load())
		}
	})
}

func TestOnlySummariesOfTheLoadAreStaleDuringASlowRefresh(t *testing.T) {
	for slowMethod, mayBeStale := range map[string]bool{"GetHeatMap": true, "GetTopLoad": true, "GetHealth": false} {
		synctest.Test(t, func(t *testing.T) {
			var hangs atomic.Bool
			console := New(&fakeAPI{nodes: namedNodes(), before: func(ctx context.Context, method string, isStale bool) error {
				if method == slowMethod && !isStale && hangs.Load() {
					<-ctx.Done()
				}
				return ctx.Err()
			}})
			wantPage(t, console, "/")
			hangs.Store(true)
			time.Sleep(20 * time.Second)
			began := time.Now()
			if failed := strings.Contains(wantPage(t, console, "/"), "not responded"); failed == mayBeStale || mayBeStale && time.Since(began) != refreshWait {
				t.Errorf("with a slow %s, the page takes %s; a panel has failed: %t", slowMethod, time.Since(began), failed)
			}
			time.Sleep(15 * time.Second)
			wantPage(t, console, "/", "not responded within 2s")
			time.Sleep(callTimeout)
		})
	}
}

func TestExpensiveHeatMapsAreSharedForHalfAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		console := New(&fakeAPI{empty: true, before: func(_ context.Context, method string, _ bool) error {
			if method == "GetHeatMap" {
				calls.Add(1)
				time.Sleep(190 * time.Millisecond)
			}
			return nil
		}})
		for range 25 {
			wantPage(t, console, "/")
			time.Sleep(3 * time.Second)
		}
		if calls.Load() != 3 {
			t.Errorf("%d calls in 75 s, want 3", calls.Load())
		}
	})
}

func TestALeaderOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wantPage(t, New(&fakeAPI{before: func(_ context.Context, method string, isStale bool) error {
			switch {
			case method != "GetHealth":
				return nil
			case isStale:
				return status.Error(codes.FailedPrecondition, "not the leader")
			}
			return status.Error(codes.Unimplemented, "unknown method")
		}}), "/", "The health is unknown", "earlier release", "metactl status", "Live nodes")
	})
}

func TestLogin(t *testing.T) {
	console := New(&fakeAPI{empty: true, before: func(ctx context.Context, _ string, _ bool) error {
		if md, _ := metadata.FromOutgoingContext(ctx); !slices.Equal(md["authorization"], []string{"Bearer right"}) {
			return status.Error(codes.Unauthenticated, "unknown token")
		}
		return nil
	}})
	for _, target := range []string{"https://m/login?token=wrong", "https://m/login?token=%E2%80%9Cright", "http://m/login?token=right"} {
		if w := serve(console, http.MethodPost, target); w.Code != http.StatusForbidden || w.Header().Get("Set-Cookie") != "" {
			t.Errorf("%s: %d %v", target, w.Code, w.Header())
		}
	}
	for next, want := range map[string]string{
		"./nodes/1?hours=24": "././nodes/1?hours=24", "./tables/a%3Fb": "././tables/a%3Fb", "//other.example/x": "././x",
		"../../x": "././x", "javascript:alert(1)": "././", `\\other.example`: "././%5C%5Cother.example",
	} {
		h := serve(console, http.MethodPost, "https://m/login?token=%EF%BB%BFright%0D%0A&next="+url.QueryEscape(next)).Header()
		if h.Get("Location") != want || h.Get("Set-Cookie") != "metasrv_token=right; HttpOnly; Secure; SameSite=Strict" {
			t.Errorf("next=%s: %v, want %s", next, h, want)
		}
	}
	if w := serve(console, http.MethodGet, "/nodes/1", "Cookie", "metasrv_token=right", "Authorization", "Basic eA=="); w.Code != http.StatusOK {
		t.Errorf("with the cookie: %d", w.Code)
	}
	// The shared results of that page are not for others.
	if h := serve(console, http.MethodGet, "/nodes/1").Header(); h.Get("Location") != "../login?next=.%2Fnodes%2F1" {
		t.Errorf("without the cookie: %v", h)
	}
}

func TestUnknownLoadIsNotDrawn(t *testing.T) {
	row := drawHeatRow([]float32{-1, 0, 8, 8, -1, 4}, 8, 2)
	if want := [heatLevels]string{0: "M1 1H2", 7: "M5 1H6", 8: "M2 1H4"}; row.Paths != want {
		t.Errorf("the heat map has %q, want %q", row.Paths, want)
	}
	interval := func(start, minutes int64) *metasrvpb.LoadInterval {
		rate := &metasrvpb.LoadRate{RcusPerSecond: 5}
		return &metasrvpb.LoadInterval{StartMs: start * 60_000, LengthMs: uint64(minutes) * 60_000, Mean: rate, Peak: rate}
	}
	history := &metasrvpb.GetLoadResponse{Intervals: []*metasrvpb.LoadInterval{interval(0, 10), interval(10, 1), interval(20, 1)}}
	got := loadCharts{panel: &panel[*metasrvpb.GetLoadResponse]{Data: history}, byMinute: true}.History()
	if want := `"times":[600,660,1200],"reads":[5,null,5]`; !strings.Contains(got, want) {
		t.Errorf("the chart is %s, want %s", got, want)
	}
}

func TestLibrariesAreUnchanged(t *testing.T) {
	sums, _ := files.ReadFile("static/lib/SHA256SUMS")
	for _, name := range []string{"uPlot.iife.min.js", "uPlot.min.css", "idiomorph.min.js"} {
		content := serve(New(nil), http.MethodGet, "/static/lib/"+name).Body.Bytes()
		if !bytes.Contains(sums, fmt.Appendf(nil, "%x  %s", sha256.Sum256(content), name)) {
			t.Errorf("%s differs from SHA256SUMS", name)
		}
	}
}

// Metasrv leaders of earlier releases have no averaged total.
func TestOverviewPrefersTheAveragedLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		health := &metasrvpb.GetHealthResponse{Stats: &metasrvpb.StatsResponse{RcusPerSecond: 777, WcusPerSecond: 888}}
		wantPage(t, New(&fakeAPI{health: health}), "/", "Reads<b>1", "Writes<b>1")
		withoutRanking := func(_ context.Context, method string, _ bool) error {
			if method == "GetTopLoad" {
				return status.Error(codes.Unimplemented, "unknown method")
			}
			return nil
		}
		wantPage(t, New(&fakeAPI{health: health, before: withoutRanking}), "/", "Reads<b>777", "Writes<b>888")
	})
}
