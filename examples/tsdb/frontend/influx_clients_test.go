package frontend_test

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestHealthFormats(t *testing.T) {
	s := start(t, 1)
	get := func(header, value string) []byte {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.http+"/health", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set(header, value)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return body
	}
	for header, value := range map[string]string{"User-Agent": "influxdb-client-go/2.14.0 (linux; amd64)", "Accept": "application/json"} {
		var health struct{ Status string }
		if err := json.Unmarshal(get(header, value), &health); err != nil || health.Status != "pass" {
			t.Errorf("%s: status %q, %v", value, health.Status, err)
		}
	}
	if got := string(get("Accept", "*/*")); got != "ok\n" {
		t.Errorf("got %q, want ok", got)
	}
}

func TestTooLongTag(t *testing.T) {
	status, body := start(t, 1).post("", "m,host=web-"+strings.Repeat("é", 252)+" v=1")
	if status != http.StatusBadRequest || !strings.Contains(body, "web-éé") || !strings.Contains(body, "varchar(255)") {
		t.Errorf("got %d %s", status, body)
	}
}
