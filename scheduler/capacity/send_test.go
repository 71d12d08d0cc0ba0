package capacity

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestRetryAfterHeader(t *testing.T) {
	date := func(d time.Duration) string { return noon.Add(d).Format(http.TimeFormat) }
	for _, test := range []struct {
		value, date string
		want        time.Duration
	}{
		{"120", "", 2 * time.Minute}, {date(time.Hour), "", time.Hour}, {date(25 * time.Hour), date(24 * time.Hour), time.Hour},
		{"86400", "", maxRetryAfter}, {"99999999999999999999", "", maxRetryAfter},
		{"", "", 0}, {"-5", "", 0}, {"soon", "", 0}, {date(-time.Hour), "", 0},
	} {
		if got := retryAfter(http.Header{"Retry-After": {test.value}, "Date": {test.date}}, noon); got != test.want {
			t.Errorf("Retry-After %q, Date %q: %s, want %s", test.value, test.date, got, test.want)
		}
	}
}

// The platform gets the header Authorization. Errors hide a token that its refusal quotes.
func TestAuthorization(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
		_, _ = io.WriteString(w, "unknown: "+r.Header.Get("Authorization"))
	}))
	defer server.Close()
	p := NewPlatform(server.URL, testSecret(t))
	for text, want := range map[string]string{
		"abc\n": "unknown: Bearer ***", "Basic YTpi": "unknown: Basic ****", "": "or a scheme with its credentials", "a\nb": "or a scheme with its credentials",
	} {
		p.Authorization = func() (string, error) { return ParseAuthorization(text) }
		if err := p.send(t.Context(), "77-12", []byte("{}"), noon); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}
