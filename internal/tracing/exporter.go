package tracing

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"regexp"
	"strings"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"golang.org/x/time/rate"
)

// newExporter returns the exporter that OTEL_TRACES_EXPORTER selects. The exporter reads its other
// variables itself. OpenTelemetry's autoexport package is avoided, because it would also link the
// metric and log exporters.
func newExporter(ctx context.Context, console io.Writer) (sdktrace.SpanExporter, error) {
	switch name := cmp.Or(os.Getenv("OTEL_TRACES_EXPORTER"), "otlp"); name {
	case "otlp":
	case "console":
		return stdouttrace.New(stdouttrace.WithWriter(console))
	default:
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER is %q; it can be otlp, console or none", name)
	}
	protocol := cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"), os.Getenv("OTEL_EXPORTER_OTLP_PROTOCOL"), "http/protobuf")
	switch protocol {
	case "http/protobuf":
		return otlptracehttp.New(ctx)
	case "grpc":
		return otlptracegrpc.New(ctx)
	}
	return nil, fmt.Errorf("OTEL_EXPORTER_OTLP_PROTOCOL is %q; it can be http/protobuf or grpc", protocol)
}

// loggingExporter logs when exports begin to fail, and when they succeed again. Lost spans are not
// sent later.
type loggingExporter struct {
	sdktrace.SpanExporter
	log      *slog.Logger
	failures rate.Sometimes
	// lost counts the spans that were lost since the last successful export. reported means that
	// the failure was logged.
	lost     int
	reported bool
}

// ExportSpans implements sdktrace.SpanExporter. It is never called concurrently.
func (r *loggingExporter) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := r.SpanExporter.ExportSpans(ctx, spans)
	if err != nil {
		r.lost += len(spans)
		r.failures.Do(func() {
			r.reported = true
			r.log.Warn("the collector takes no traces; everything else goes on", "error", redact(err))
		})
		return nil
	}
	if r.reported {
		r.log.Info("the collector takes traces again", "lost_spans", r.lost)
	}
	r.lost, r.reported = 0, false
	return nil
}

// collectorPath matches a collector URL with a path, which may contain a token.
var collectorPath = regexp.MustCompile(`(https?://[^/\s"]+)/[^\s"]*`)

// redact returns the text of an error without the collector's URL path and response body.
func redact(err error) string {
	text, _, hasBody := strings.Cut(err.Error(), "body: ")
	if hasBody {
		text = strings.TrimRight(text, " :(") + "; its response is not logged"
	}
	return collectorPath.ReplaceAllString(text, "$1/HIDDEN")
}
