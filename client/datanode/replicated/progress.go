package replicated

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxBatchWrites limits a Batch, which is searched for repeated write ids.
const maxBatchWrites = 128

// errOutcomeLost is the Refusal of a write that an applier has skipped.
var errOutcomeLost = errors.New("the outcome is unknown")

// applier is a state machine of either kind. An error is a failure.
type applier func(Batch) error

// progress is the part of a replica's state that the kit keeps. It follows from the log alone.
type progress struct {
	applied datanode.Position
	// schema is the last one in the log, or nil.
	schema   *metasrvpb.TableSchema
	refusals refusals
	ids      *writeids.Table
}

func progressOf(h *datanodepb.SnapshotHeader) progress {
	p := progress{applied: positionOf(h), schema: h.GetSchema(), refusals: refusals{after: h.GetSequence()}, ids: writeids.New(h.GetWrites())}
	if o := h.GetOutcomes(); o != nil {
		p.refusals = refusals{o.GetAfterSequence(), o.GetRefusedSequences()}
	}
	return p
}

func positionOf(h *datanodepb.SnapshotHeader) datanode.Position {
	return datanode.Position{Epoch: h.GetEpoch(), Seq: h.GetSequence()}
}

// frozenProgress is an immutable copy of a progress.
type frozenProgress struct {
	applied  datanode.Position
	schema   *metasrvpb.TableSchema
	refusals refusals
	ids      writeids.History
}

func (p *progress) freeze() *frozenProgress {
	return &frozenProgress{p.applied, p.schema, p.refusals, p.ids.History}
}

// header returns a header that is only good for encoding.
func (p *frozenProgress) header() *datanodepb.SnapshotHeader {
	header := &datanodepb.SnapshotHeader{
		Epoch: p.applied.Epoch, Sequence: p.applied.Seq, Schema: p.schema,
		Outcomes: &datanodepb.Outcomes{AfterSequence: p.refusals.after, RefusedSequences: slices.Clip(p.refusals.seqs)},
	}
	p.ids.WriteInto(header)
	return header
}

// apply applies the next entries, except for retries and for writes that a schema has overtaken.
func (p *progress) apply(entries []*datanodepb.Entry, to applier) error {
	for len(entries) > 0 {
		first := entries[0]
		if first.GetEpoch() != p.applied.Epoch {
			p.ids.ChangeClock(first.GetTimeMs())
		}
		if first.GetSchema() != nil {
			p.ids.Expire(first.GetTimeMs())
		}
		if isNewer(first.GetSchema(), p.schema) {
			p.schema = first.GetSchema()
		}
		writes := p.newWrites(entries)
		count := max(1, len(writes))
		end := datanode.Position{Epoch: first.GetEpoch(), Seq: p.applied.Seq + uint64(count)}
		if err := to(Batch{Position: end, Schema: p.schema, Writes: writes}); err != nil {
			return err
		}
		for i, w := range writes {
			if err := p.record(entries[i], p.applied.Seq+1+uint64(i), w); err != nil {
				return err
			}
		}
		p.applied, entries = end, entries[count:]
	}
	return nil
}

// newWrites returns the first entries, as long as they are writes of one epoch that must be
// applied. So an entry is only skipped once all earlier ones are recorded, whatever the batches
// are.
func (p *progress) newWrites(entries []*datanodepb.Entry) []Write {
	entries = entries[:min(len(entries), maxBatchWrites)]
	writes := make([]Write, 0, len(entries))
	for i, e := range entries {
		if e.GetEpoch() != entries[0].GetEpoch() || e.GetSchema() != nil || !schema.Serves(p.schema, e.GetSchemaVersion()) {
			break
		}
		if p.isRetry(e, entries[:i]) {
			break
		}
		writes = append(writes, Write{Key: string(e.GetKey()), Value: e.GetValue()})
	}
	return writes
}

func (p *progress) isRetry(e *datanodepb.Entry, batch []*datanodepb.Entry) bool {
	_, known := p.ids.Get(e.GetWriteId())
	return known || slices.ContainsFunc(batch, func(o *datanodepb.Entry) bool { return bytes.Equal(o.GetWriteId(), e.GetWriteId()) })
}

func (p *progress) record(e *datanodepb.Entry, seq uint64, w Write) error {
	outcome := writeids.Outcome{Kind: writeids.Applied, Data: w.Result}
	switch {
	case w.Refusal == nil:
	case errors.Is(w.Refusal, ErrEngineFailed):
		return fmt.Errorf("%w: %w", errDiverged, w.Refusal) // the engine has stored a position without the write
	case errors.Is(w.Refusal, errOutcomeLost):
		outcome, p.refusals.after = writeids.Outcome{Kind: writeids.Unknown}, seq
	default:
		outcome = writeids.Outcome{Kind: writeids.Refused, Data: []byte(strings.ToValidUTF8(w.Refusal.Error(), "?"))}
		p.refusals.add(seq)
	}
	p.ids.Add(e.GetWriteId(), e.GetTimeMs(), outcome)
	return nil
}

// logReader is sharedlog.Log.Read.
type logReader func(after, last uint64, maxBytes int) (datanode.Position, []*datanodepb.Entry, error)

// replay applies a log up to last, committed or not. It returns sharedlog.ErrNotInLog if the log
// lacks the applied entry.
func (p *progress) replay(ctx context.Context, read logReader, last uint64, to applier) error {
	for ctx.Err() == nil {
		previous, entries, err := read(p.applied.Seq, last, batchBytes)
		if err == nil && previous != p.applied {
			err = sharedlog.ErrNotInLog
		}
		if err != nil || len(entries) == 0 {
			return err
		}
		if err := p.apply(entries, to); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// skipWrites is an applier that applies nothing.
func skipWrites(b Batch) error {
	for i := range b.Writes {
		b.Writes[i].Refusal = errOutcomeLost
	}
	return nil
}
