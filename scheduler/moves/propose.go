package moves

import (
	"context"
	"errors"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/procedure"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
)

const (
	// maxProposals limits the number of concurrent proposals.
	maxProposals = 64
	// minBackoff is the initial retry delay after a procedure step is rejected. The delay doubles
	// with each rejection, up to maxBackoff.
	minBackoff = 100 * time.Millisecond
	maxBackoff = 10 * time.Second
)

// proposal is a command that advances a procedure.
type proposal struct {
	record  *storagepb.ProcedureRecord
	kind    storagepb.CommandKind
	command proto.Message
	view    procedure.View
}

// proposeAll proposes steps concurrently, and reports whether any of them has succeeded.
func (d *Loop) proposeAll(ctx context.Context, work []proposal) bool {
	errs := make([]error, len(work))
	slots := make(chan struct{}, maxProposals)
	var all sync.WaitGroup
	for i, p := range work {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			errs[i] = d.Propose(ctx, p.kind, p.command)
		})
	}
	all.Wait()
	moved := false
	for i, p := range work {
		moved = d.handleOutcome(ctx, p, errs[i]) || moved
	}
	return moved
}

// handleOutcome logs the result err of proposal p, and updates the procedure's retry backoff. It
// reports whether p succeeded.
func (d *Loop) handleOutcome(ctx context.Context, p proposal, err error) bool {
	id := p.record.GetId()
	switch {
	case err == nil:
		delete(d.backoffs, id)
		d.logStep(p)
		return true
	case ctx.Err() != nil, errors.Is(err, metasrv.ErrRegionChanged), errors.Is(err, metasrv.ErrProcedureChanged), errors.Is(err, metasrv.ErrProcedureEnded),
		errors.Is(err, metasrv.ErrProcedureConflict):
		// No backoff is needed: the proposal lost to a concurrent change, or the term has ended.
		// The next round plans from the new state.
		return false
	}
	if step, is := p.command.(*storagepb.StepProcedure); is && IsRefusal(err) {
		note := procedure.PlanAfterRejection(p.record, p.view, err).Step
		note.WallTimeMs = step.WallTimeMs
		if err := d.Propose(ctx, p.kind, note); err != nil && ctx.Err() == nil {
			d.Log.Warn("a procedure's refusal could not be noted", "procedure", id, "error", err)
		}
	}
	d.Log.Warn("a procedure's step was refused", "procedure", id, "kind", procedure.Describe(p.record.GetSpec()), "step", stepName(p.record.GetStep()), "error", err)
	next := max(minBackoff, d.backoffs[id].nextDelay)
	d.backoffs[id] = backoff{retryAt: time.Now().Add(next), nextDelay: min(2*next, maxBackoff)}
	return false
}

// IsRefusal reports whether err rejects this particular command. It is false for errors that would
// currently fail any command, such as lost leadership or overload.
func IsRefusal(err error) bool {
	e, ok := errors.AsType[*metasrv.Error](err)
	if !ok {
		return false
	}
	switch e.Kind {
	case metasrv.KindUnavailable, metasrv.KindResourceExhausted, metasrv.KindInternal, metasrv.KindAborted:
		return false
	}
	return e.Reason != metasrv.ErrNotLeader.Reason && e.Reason != metasrv.ErrStatesDiffer.Reason
}

func (d *Loop) logStep(p proposal) {
	if c, is := p.command.(*storagepb.CreateProcedure); is {
		d.Log.Info("procedure started", "what", procedure.Describe(c.Spec), "reason", c.Spec.Reason, "region_id", c.Spec.RegionId,
			"node_id", c.Spec.NodeId)
		return
	}
	step, is := p.command.(*storagepb.StepProcedure)
	if !is {
		return
	}
	attrs := []any{
		"procedure", step.Id, "what", procedure.Describe(p.record.Spec), "step", stepName(step.Step),
		"state", stateName(step.State), "region_id", p.record.Spec.RegionId, "node_id", p.record.Spec.NodeId,
	}
	if step.Error != "" {
		d.Log.Warn("procedure changed its plan", append(attrs, "reason", step.Error)...)
		return
	}
	d.Log.Info("procedure goes on", attrs...)
}
