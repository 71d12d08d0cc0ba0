package datanode

import (
	"context"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace"
)

// tracer creates spans for the stages of a write, if the process has a tracer provider.
var tracer = otel.Tracer("github.com/metasrv/metasrv/examples/tsdb/datanode")

// writeStageTimes holds the timestamps of a write group's stages, for tracing. A stage that was not
// reached has the zero time.
type writeStageTimes struct {
	// storeStart and storeEnd delimit the local write on the region leader.
	storeStart, storeEnd time.Time
	// replicationEnd is when the leader stopped waiting for its followers.
	replicationEnd time.Time
}

// recordSpans adds a span for each completed stage to the trace in ctx. enqueuedAt is when the
// write was queued; the other times are shared by its whole group.
func (s writeStageTimes) recordSpans(ctx context.Context, enqueuedAt time.Time) {
	if !trace.SpanFromContext(ctx).IsRecording() {
		return
	}
	for _, stage := range []struct {
		name     string
		from, to time.Time
	}{
		{"region.wait", enqueuedAt, s.storeStart},
		{"region.store", s.storeStart, s.storeEnd},
		{"region.replicate", s.storeEnd, s.replicationEnd},
	} {
		if stage.to.IsZero() {
			return
		}
		_, span := tracer.Start(ctx, stage.name, trace.WithTimestamp(stage.from))
		span.End(trace.WithTimestamp(stage.to))
	}
}
