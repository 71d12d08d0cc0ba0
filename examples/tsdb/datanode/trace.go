package datanode

import (
	"context"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
)

// tracer creates spans for the stages of a write, if the process has a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/datanode")

// stages holds the timestamps of a write group's stages, for tracing. A stage that was not reached
// has the zero time.
type stages struct {
	// storeStart and storeEnd delimit the local write on the region leader.
	storing, stored time.Time
	// replicated is when the leader stopped waiting for its followers.
	replicated time.Time
}

// addTo adds a span for each completed stage to the trace in ctx. enqueuedAt is when the write was
// queued; the other times are shared by its whole group.
func (s stages) addTo(ctx context.Context, waited time.Time) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return
	}
	for _, stage := range []struct {
		name     string
		from, to time.Time
	}{
		{"region.wait", waited, s.storing},
		{"region.store", s.storing, s.stored},
		{"region.replicate", s.stored, s.replicated},
	} {
		if stage.to.IsZero() {
			return
		}
		_, span := tracer.Start(ctx, stage.name, trace.WithTimestamp(stage.from))
		span.End(trace.WithTimestamp(stage.to))
	}
}
