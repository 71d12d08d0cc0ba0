package main

import (
	"log/slog"

	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/internal/release"
	"github.com/metasrv/metasrv/internal/tracing"
)

// startTracing starts the trace exporter configured by the OTEL_* variables. The returned function
// flushes the remaining spans. A node that has no id yet is identified by its name.
func startTracing(cmd *cobra.Command, id metasrv.NodeID, name string, logger *slog.Logger) (end func()) {
	if id != 0 {
		name = id.String()
	}
	spans := tracing.Open(cmd.Context(), tracing.Config{
		Service: "tsdb-" + cmd.Name(), Version: release.Number, Instance: name,
		Console: cmd.OutOrStdout(), Logger: logger,
	})
	if spans == nil {
		return func() {}
	}
	otel.SetTracerProvider(spans)
	return spans.Close
}
