package replicated

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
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
	schema *metasrvpb.TableSchema
	// version is the highest data version in the log. It is 0 before the first entry.
	version  uint32
	refusals refusals
	ids      *writeids.Table
}

func progressOf(h *datanodepb.SnapshotHeader) progress {
	p := progress{applied: positionOf(h), schema: h.GetSchema(), refusals: refusals{after: h.GetSequence()}, ids: writeids.New(h.GetWrites())}
	p.version = stateVersionOf(h)
	if o := h.GetOutcomes(); o != nil {
		p.refusals = refusals{o.GetAfterSequence(), o.GetRefusedSequences()}
	}
	return p
}

func positionOf(h *datanodepb.SnapshotHeader) datanode.Position {
	return datanode.Position{Epoch: h.GetEpoch(), Seq: h.GetSequence()}
}

// stateVersionOf returns progress.version for a snapshot.
func stateVersionOf(h *datanodepb.SnapshotHeader) uint32 {
	if h.GetSequence() == 0 {
		return 0
	}
	return max(1, h.GetDataVersion())
}

// frozenProgress is an immutable copy of a progress.
type frozenProgress struct {
	applied  datanode.Position
	schema   *metasrvpb.TableSchema
	version  uint32
	refusals refusals
	ids      writeids.History
	// liveIDs is the table that ids was copied from. It may have later writes too.
	liveIDs *writeids.Table
}

func (p *progress) freeze() *frozenProgress {
	return &frozenProgress{p.applied, p.schema, p.version, p.refusals, p.ids.History, p.ids}
}

// header returns a header that is only good for encoding.
func (p *frozenProgress) header() *datanodepb.SnapshotHeader {
	header := &datanodepb.SnapshotHeader{
		Epoch: p.applied.Epoch, Sequence: p.applied.Seq, Schema: p.schema, DataVersion: p.version,
		Outcomes: &datanodepb.Outcomes{AfterSequence: p.refusals.after, RefusedSequences: slices.Clip(p.refusals.seqs)},
	}
	p.ids.WriteInto(header)
	return header
}

// apply applies the next entries, except for retries, for writes that a schema has overtaken, and
// for writes that were refused. After a blockage that has left the state consistent, p is the state
// before the entry of the blockage.
func (p *progress) apply(entries []*datanodepb.Entry, to applier, f *outcomeChecker) error {
	for len(entries) > 0 {
		if err := p.begin(entries[0], f); err != nil {
			return err
		}
		writes := p.newWrites(entries, f)
		count := max(1, len(writes))
		if err := p.applyWrites(entries[:count], writes, to, f); err != nil {
			return err
		}
		entries = entries[count:]
	}
	return nil
}

// begin takes the data version, the clock and the schema from the first entry of a batch. It can be
// repeated.
func (p *progress) begin(first *datanodepb.Entry, f *outcomeChecker) error {
	version := max(1, p.version, first.GetDataVersion())
	if err := f.checkVersion(p.applied.Seq+1, version); err != nil {
		return err
	}
	p.version = version
	if first.GetEpoch() != p.applied.Epoch {
		p.ids.ChangeClock(first.GetTimeMs())
	}
	if first.GetSchema() != nil {
		p.ids.Expire(first.GetTimeMs())
	}
	if isNewer(first.GetSchema(), p.schema) {
		p.schema = first.GetSchema()
	}
	return nil
}

// newWrites returns the first entries, as long as they are writes of one epoch and data version
// that must be applied. So an entry is only skipped once all earlier ones are recorded, whatever
// the batches are. A write that was refused has its Refusal.
func (p *progress) newWrites(entries []*datanodepb.Entry, f *outcomeChecker) []Write {
	entries = entries[:min(len(entries), maxBatchWrites)]
	if f.needsOwnBatch(p.applied.Seq+1, entries[0]) {
		entries = entries[:1]
	}
	writes := make([]Write, 0, len(entries))
	for i, e := range entries {
		seq := p.applied.Seq + 1 + uint64(i)
		if e.GetEpoch() != entries[0].GetEpoch() || e.GetSchema() != nil || !schema.Serves(p.schema, e.GetSchemaVersion()) {
			break
		}
		if e.GetDataVersion() > p.version || i > 0 && f.needsOwnBatch(seq, e) || p.isRetry(e, entries[:i]) {
			break
		}
		writes = append(writes, Write{
			Key: string(e.GetKey()), Value: e.GetValue(), Refusal: f.recordedRefusal(seq),
			Position: datanode.Position{Epoch: e.GetEpoch(), Seq: seq}, Time: time.UnixMilli(e.GetTimeMs()).UTC(),
		})
	}
	return writes
}

// applyWrites applies one batch. entries has an entry for each write, or one entry that is no
// write.
func (p *progress) applyWrites(entries []*datanodepb.Entry, writes []Write, to applier, f *outcomeChecker) error {
	if len(writes) > 0 {
		if err := f.checkKnown(p.applied.Seq+1, entries[0]); err != nil {
			return err
		}
	}
	end := datanode.Position{Epoch: entries[0].GetEpoch(), Seq: p.applied.Seq + uint64(len(entries))}
	if err := applyUnrefused(Batch{Position: end, Schema: p.schema, DataVersion: p.version, Writes: writes}, to); err != nil {
		return err
	}
	var blocked error
	for i, w := range writes {
		seq := p.applied.Seq + 1
		if blocked == nil && isRefusal(w.Refusal) {
			blocked = f.checkRefusal(seq, entries[i], w.Refusal)
		}
		if blocked != nil && !asBlockage(blocked).NeedsSnapshot {
			if !slices.ContainsFunc(writes[i:], func(w Write) bool { return w.Refusal == nil }) {
				// The machine has stored a position that is ahead of its rows.
				return cmp.Or(to(Batch{Position: p.applied, Schema: p.schema, DataVersion: p.version}), blocked)
			}
			asBlockage(blocked).NeedsSnapshot = true
		}
		if err := p.record(entries[i], seq, w, f); err != nil {
			return err
		}
		p.applied = datanode.Position{Epoch: end.Epoch, Seq: seq}
	}
	p.applied = end
	return blocked
}

func isRefusal(err error) bool {
	return err != nil && !errors.Is(err, ErrEngineFailed) && !errors.Is(err, errOutcomeLost)
}

// applyUnrefused applies the writes of a batch that have no Refusal yet.
func applyUnrefused(all Batch, to applier) error {
	isRefused := func(w Write) bool { return w.Refusal != nil }
	if !slices.ContainsFunc(all.Writes, isRefused) {
		return to(all)
	}
	rest := all
	rest.Writes = slices.DeleteFunc(slices.Clone(all.Writes), isRefused)
	err := to(rest)
	for i, next := 0, 0; i < len(all.Writes); i++ {
		if !isRefused(all.Writes[i]) {
			all.Writes[i] = rest.Writes[next]
			next++
		}
	}
	return err
}

func (p *progress) isRetry(e *datanodepb.Entry, batch []*datanodepb.Entry) bool {
	return p.ids.Contains(e.GetWriteId()) || hasWriteID(batch, e.GetWriteId())
}

func hasWriteID(entries []*datanodepb.Entry, id []byte) bool {
	return slices.ContainsFunc(entries, func(e *datanodepb.Entry) bool { return bytes.Equal(e.GetWriteId(), id) })
}

func (p *progress) record(e *datanodepb.Entry, seq uint64, w Write, f *outcomeChecker) error {
	outcome := writeids.Outcome{Kind: writeids.Applied, Data: w.Result}
	switch {
	case w.Refusal == nil:
		f.noteApplied(seq, e)
		f.noteDecided(seq, e)
	case errors.Is(w.Refusal, ErrEngineFailed):
		return fmt.Errorf("%w: %w", errDiverged, w.Refusal) // the engine has stored a position without the write
	case errors.Is(w.Refusal, errOutcomeLost):
		outcome = writeids.Outcome{Kind: writeids.Unknown}
		if !outcomes.Covers(f.recorded, seq) {
			p.refusals.after = seq
		}
	default:
		outcome = writeids.Outcome{Kind: writeids.Refused, Data: encodeRefusal(w.Refusal)}
		p.refusals.add(seq)
		f.noteRefused(seq, w.Refusal, outcome.Data)
		f.noteDecided(seq, e)
	}
	p.ids.Add(e.GetWriteId(), e.GetTimeMs(), outcome)
	return nil
}

// logReader is sharedlog.Log.Read.
type logReader func(after, last uint64, maxBytes int) (datanode.Position, []*datanodepb.Entry, error)

// replay applies a log up to last, committed or not. It returns sharedlog.ErrNotInLog if the log
// lacks the applied entry.
func (p *progress) replay(ctx context.Context, read logReader, last uint64, to applier, f *outcomeChecker) error {
	for ctx.Err() == nil {
		previous, entries, err := read(p.applied.Seq, last, batchBytes)
		if err == nil && previous != p.applied {
			err = sharedlog.ErrNotInLog
		}
		if err != nil || len(entries) == 0 {
			return err
		}
		if err := p.apply(entries, to, f); err != nil {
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
