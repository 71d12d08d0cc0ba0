package tracing

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	semconv "go.opentelemetry.io/otel/semconv/v1.45.0"
	"golang.org/x/time/rate"
)

// closeTimeout limits how long Close waits for the collector.
const closeTimeout = time.Second

// errorLogInterval is the shortest time between two log messages of the same kind.
const errorLogInterval = 10 * time.Minute

// Config identifies the process in exported spans, and sets where output goes.
type Config struct {
	// Service is the default name of the service. Instance distinguishes the processes of a
	// service.
	Service, Version, Instance string
	// Console receives the spans if OTEL_TRACES_EXPORTER=console.
	Console io.Writer
	Logger  *slog.Logger
}

// Provider creates spans, and sends them in the background.
type Provider struct {
	*sdktrace.TracerProvider
	log *slog.Logger
}

// Open returns a Provider configured from the environment, or nil if tracing is disabled. It
// doesn't wait for the collector. Invalid settings are logged and also yield nil, because tracing
// is optional.
func Open(ctx context.Context, c Config) *Provider {
	if !enabled() {
		return nil
	}
	reported := rate.Sometimes{Interval: errorLogInterval}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		reported.Do(func() { c.Logger.Warn("OpenTelemetry reports an error", "error", redact(err)) })
	}))
	exporter, err := newExporter(ctx, c.Console)
	if err != nil {
		c.Logger.Warn("no traces are sent, because the OTEL_* variables are wrong", "error", redact(err))
		return nil
	}
	own := []attribute.KeyValue{semconv.ServiceName(c.Service), semconv.ServiceVersion(c.Version)}
	if c.Instance != "" {
		own = append(own, semconv.ServiceInstanceID(c.Instance))
	}
	// Later attributes take precedence, so the environment overrides the defaults.
	from, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(), resource.WithAttributes(own...), resource.WithFromEnv())
	if err != nil {
		c.Logger.Warn("traces lack some attributes of this process", "error", err)
	}
	return &Provider{log: c.Logger, TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithResource(from),
		sdktrace.WithBatcher(&loggingExporter{SpanExporter: exporter, log: c.Logger, failures: rate.Sometimes{Interval: errorLogInterval}}))}
}

// Close sends the remaining spans, for at most closeTimeout.
func (p *Provider) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		p.log.Warn("the last traces were not sent", "error", err)
	}
}

// enabled reports whether the environment enables tracing, by setting an exporter or an OTLP
// endpoint.
func enabled() bool {
	if strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return false
	}
	if name := os.Getenv("OTEL_TRACES_EXPORTER"); name != "" {
		return name != "none"
	}
	return os.Getenv("OTEL_EXPORTER_OTLP_ENDPOINT") != "" || os.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != ""
}
