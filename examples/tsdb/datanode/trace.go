package datanode

import (
	"context"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
)

// tracer creates spans for the stages of a write, if the process has a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/datanode")

// stages has the times at which a group of writes reached the stages of a write. The fields of
// stages that it did not reach are zero.
type stages struct {
	// storing and stored are when this region leader began and finished storing the group.
	storing, stored time.Time
	// replicated is when the wait for the followers ended.
	replicated time.Time
}

// addTo adds a span for each stage to the trace of a write that was queued at the time waited. All
// writes of a group get spans with the same times.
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
