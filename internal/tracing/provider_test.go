package tracing

import (
	"bytes"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// clean removes the variables that other programs of this machine may use.
func clean(t *testing.T) {
	t.Helper()
	for _, name := range []string{
		"OTEL_SDK_DISABLED", "OTEL_TRACES_EXPORTER", "OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
		"OTEL_EXPORTER_OTLP_PROTOCOL", "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_SERVICE_NAME", "OTEL_RESOURCE_ATTRIBUTES",
	} {
		t.Setenv(name, "")
	}
}

func TestEnvironmentDecides(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	endpoint := "OTEL_EXPORTER_OTLP_ENDPOINT=" + collector.URL
	for _, test := range []struct {
		environment string
		on          bool
		// log is a part of the log, or "" for an empty log.
		log string
	}{
		{"", false, ""},
		{endpoint, true, ""},
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=" + collector.URL, true, ""},
		{endpoint + " OTEL_EXPORTER_OTLP_PROTOCOL=grpc", true, ""},
		{endpoint + " OTEL_SDK_DISABLED=true", false, ""},
		{endpoint + " OTEL_TRACES_EXPORTER=none", false, ""},
		{"OTEL_TRACES_EXPORTER=console", true, ""},
		{"OTEL_TRACES_EXPORTER=zipkin", false, `OTEL_TRACES_EXPORTER is \"zipkin\"; it can be otlp, console or none`},
		{endpoint + " OTEL_EXPORTER_OTLP_PROTOCOL=http", false, `it can be http/protobuf or grpc`},
	} {
		t.Run(test.environment, func(t *testing.T) {
			clean(t)
			for variable := range strings.FieldsSeq(test.environment) {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv(name, value)
			}
			var log bytes.Buffer
			p := Open(t.Context(), Config{Service: "test", Console: t.Output(), Logger: slog.New(slog.NewTextHandler(&log, nil))})
			if p != nil {
				p.Close()
			}
			if (p != nil) != test.on {
				t.Errorf("sends spans: %t, want %t", p != nil, test.on)
			}
			if got := log.String(); !strings.Contains(got, test.log) || test.log == "" && got != "" {
				t.Errorf("the log is %q, want %q", got, test.log)
			}
		})
	}
}

// A collector that refuses all spans causes one line in the log, and another one when it takes
// spans again.
func TestFailingCollectorIsLoggedOnce(t *testing.T) {
	clean(t)
	var refuse atomic.Bool
	var served atomic.Int32
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if refuse.Load() {
			http.Error(w, "no, a-token", http.StatusBadRequest)
		}
		served.Add(1)
	}))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL+"/a-token")
	var log bytes.Buffer
	p := Open(t.Context(), Config{Service: "test", Logger: slog.New(slog.NewTextHandler(&log, nil))})
	send := func(times int) {
		t.Helper()
		for range times {
			_, s := p.Tracer("test").Start(t.Context(), "a")
			s.End()
			if err := p.ForceFlush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	refuse.Store(true)
	send(5)
	refuse.Store(false)
	send(2)
	p.Close()
	if got := served.Load(); got != 7 {
		t.Errorf("the collector was asked %d times, want 7", got)
	}
	if lines := strings.Split(strings.TrimSpace(log.String()), "\n"); len(lines) != 2 ||
		!strings.Contains(lines[0], "the collector takes no traces") || !strings.Contains(lines[0], "400") || strings.Contains(lines[0], "a-token") || !strings.Contains(lines[1], "lost_spans=5") {
		t.Errorf("the log is\n%s", log.String())
	}
}

// A collector that hangs must not block the exit of a process.
func TestHangingCollectorDoesNotHoldClose(t *testing.T) {
	clean(t)
	ended := make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-ended }))
	defer collector.Close()
	defer close(ended)
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", collector.URL)
	p := Open(t.Context(), Config{Service: "test", Logger: slog.New(slog.DiscardHandler)})
	_, s := p.Tracer("test").Start(t.Context(), "a")
	s.End()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		p.Close()
	}()
	select {
	case <-closed:
	case <-time.After(30 * time.Second):
		t.Error("Close still waits for the collector")
	}
}
