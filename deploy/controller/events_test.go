package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// runOne runs rounds of one process, which remembers its progress.
func (w *world) runOne(t *testing.T, c *controller, duration time.Duration) {
	for end := w.now.Add(duration); w.now.Before(end); w.tick() {
		_, err := c.round(t.Context())
		must(t, err)
	}
}

func scrape(c *controller) string {
	response := httptest.NewRecorder()
	c.handler(new(atomic.Bool)).ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return response.Body.String()
}

func wantMetrics(t *testing.T, c *controller, patterns ...string) {
	t.Helper()
	text := scrape(c)
	for _, pattern := range patterns {
		if !regexp.MustCompile(`(?m)^metasrv_controller_` + pattern + `$`).MatchString(text) {
			t.Errorf("no metric matches %s in:\n%s", pattern, text)
		}
	}
}

func TestEventsAndMetricsOfAStoppedRollout(t *testing.T) {
	w := installed(t)
	w.events = nil
	c := w.controller()
	w.upgrade(datanodeSet, badAddress)
	w.runOne(t, c, time.Hour)
	wantMetrics(t, c, `waiting_seconds\{set="datanodes"\} 35\d\d`, `waiting_seconds\{set="members"\} 0`,
		`pods\{set="datanodes",state="outdated"\} 2`, `pods\{set="datanodes",state="working"\} 2`, `pods\{set="datanodes",state="held"\} 2`)
	w.upgrade(datanodeSet, "v1")
	w.runOne(t, c, time.Hour)
	wantMetrics(t, c, `waiting_seconds\{set="datanodes"\} 0`, `pods\{set="datanodes",state="working"\} 3`)

	var got []string
	for _, e := range w.events {
		got = append(got, e.InvolvedObject.Name+" "+e.Type+" "+e.Reason)
	}
	want := []string{"Normal Step", "Warning Waiting", "Warning Waiting", "Normal Step", "Normal Ready"}
	for i := range want {
		want[i] = datanodeSet + " " + want[i]
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the events are %q, want %q", got, want)
	}
	if message := w.events[1].Message; !strings.Contains(message, "x-datanodes-2 is ready, but") {
		t.Errorf("the warning says %q", message)
	}
}

func TestAlertsAndDesignNameTheMetrics(t *testing.T) {
	w := installed(t)
	served := regexp.MustCompile(`(?m)^metasrv_controller_\w+`).FindAllString(scrape(w.controller()), -1)
	rules, err := os.ReadFile("../prometheus/metasrv.rules.yaml")
	must(t, err)
	for _, name := range regexp.MustCompile(`metasrv_controller_\w+`).FindAllString(string(rules), -1) {
		if !slices.Contains(served, name) {
			t.Errorf("an alert uses %s, which the controller doesn't serve", name)
		}
	}
	design, err := os.ReadFile("DESIGN.md")
	must(t, err)
	for _, name := range slices.Compact(served) {
		if !strings.Contains(string(design), "`"+strings.TrimPrefix(name, "metasrv_controller_")) {
			t.Errorf("DESIGN.md lacks %s", name)
		}
	}
}
