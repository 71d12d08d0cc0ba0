package raftfsm

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// writeStages holds the timestamps of each stage of a proposed entry, for tracing. Stages that were
// not reached are zero.
type writeStages struct {
	entry fsm.EntryTimes
	// submittedAt is when the entry was submitted to raft.
	submittedAt time.Time
	// write is the timing of the local disk write.
	write logstore.Write
}

// proposeTraced is like Propose, but adds spans to the trace of ctx. Requests in one batch share
// their entry, so each of them gets spans with the same times.
func (n *Node) proposeTraced(ctx context.Context, proposal *state.Proposal) (result state.Result, err error) {
	tracer := trace.SpanFromContext(ctx).TracerProvider().Tracer("github.com/metasrv/metasrv/raftfsm")
	ctx, span := tracer.Start(ctx, "raft.propose", trace.WithAttributes(attribute.Stringer("metasrv.command", proposal.Kind)))
	defer func() {
		if err != nil {
			span.SetStatus(codes.Error, errorReasonCode(err))
		}
		span.End()
	}()
	proposed := time.Now()
	b, position, err := n.propose(ctx, proposal)
	if b == nil {
		return state.Result{}, err
	}
	for _, stage := range b.stages.traceStages(proposed) {
		if stage.from.IsZero() || stage.to.IsZero() {
			continue
		}
		_, s := tracer.Start(ctx, stage.name, trace.WithTimestamp(stage.from))
		s.End(trace.WithTimestamp(stage.to))
	}
	if err != nil {
		return state.Result{}, err
	}
	span.SetAttributes(attribute.Int64("metasrv.entry.index", int64(b.stages.entry.Index)),
		attribute.Int("metasrv.entry.commands", b.commands), attribute.Int("metasrv.entry.bytes", len(b.entry)))
	return b.outcome.Result(position)
}

// traceStage is a named time interval of a write, which becomes a trace span.
type traceStage struct {
	name     string
	from, to time.Time
}

// traceStages returns the stages of a write that was proposed at the given time. The local disk
// write overlaps with replication.
func (s *writeStages) traceStages(proposed time.Time) []traceStage {
	return []traceStage{
		{"raft.wait", proposed, s.submittedAt},
		{"raft.log_write", s.write.Began, s.write.Began.Add(s.write.Took)},
		{"raft.replicate", s.submittedAt, s.entry.Committed},
		{"raft.execute", s.entry.Executing, s.entry.Executed},
	}
}

// errorReasonCode returns the reason code of err. Traces must not contain the error message,
// because it may include client names and keys.
func errorReasonCode(err error) string {
	if e, ok := errors.AsType[*metasrv.Error](err); ok {
		return e.Reason
	}
	return metasrv.ErrInternal.Reason
}
