// Package tracing exports a process's spans as configured by the OTEL_* environment variables. Only
// main packages should use it, because it sets OpenTelemetry's global error handler. Libraries just
// create spans.
package tracing
