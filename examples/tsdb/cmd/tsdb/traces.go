package main

import (
	"log/slog"
	"strconv"

	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/examples/tsdb/datanode"
	"github.com/metasrv/metasrv/internal/tracing"
)

// startTracing starts the trace exporter configured by the OTEL_* variables. The returned function
// flushes the remaining spans.
func startTracing(cmd *cobra.Command, id metasrv.NodeID, logger *slog.Logger) (end func()) {
	spans := tracing.Open(cmd.Context(), tracing.Config{
		Service: "tsdb-" + cmd.Name(), Version: datanode.Version, Instance: strconv.FormatUint(uint64(id), 10),
		Console: cmd.OutOrStdout(), Logger: logger,
	})
	if spans == nil {
		return func() {}
	}
	otel.SetTracerProvider(spans)
	return spans.Close
}
