package replicated

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

const (
	// recordDelay is how long an idle region leaves the outcomes of its last batch unrecorded.
	recordDelay = 2 * time.Second
)

// replay gets a batch of a region that is opening. Each batch has the outcomes of the previous one,
// so it is applied one step later.
func (r *sharedRegion) replay(data []byte) error {
	batch := &datanodepb.AppendRequest{}
	if err := proto.Unmarshal(data, batch); err != nil {
		return err
	}
	previous := r.unreplayed
	r.unreplayed = batch
	return r.apply(previous, batch.GetOutcomes())
}

// checkEnd returns an error if the replayed batches and rest lack entries that an earlier owner has
// reported.
func (r *sharedRegion) checkEnd(rest [][]byte) error {
	entries := slices.Clone(r.unreplayed.GetEntries())
	for _, data := range rest {
		batch := &datanodepb.AppendRequest{}
		if err := proto.Unmarshal(data, batch); err != nil {
			return err
		}
		entries = append(entries, batch.GetEntries()...)
	}
	end := r.progress.applied
	for _, e := range entries {
		end.Epoch = e.GetEpoch()
		end.Seq++
	}
	if low := r.info.Watermark; end.Seq < low.Seq && end.Epoch <= low.Epoch {
		return fmt.Errorf("it has %d of %d writes", end.Seq, low.Seq)
	}
	return nil
}

// finishReplay decides the last batch. It records the outcomes if the next owner might differ.
func (r *sharedRegion) finishReplay(ctx context.Context) error {
	last := r.unreplayed
	r.unreplayed = nil
	if err := r.apply(last, nil); err != nil || !r.unconfirmed {
		return err
	}
	return r.recordOutcomes(ctx)
}

// apply applies a batch, which may be nil. The caller has the turn.
func (r *sharedRegion) apply(batch *datanodepb.AppendRequest, recorded *datanodepb.Outcomes) error {
	_ = r.queries.lock(context.Background()) // it fails only with its context
	defer r.queries.unlock()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unrecorded = nil
	r.unconfirmed = false
	if r.recorded != nil {
		close(r.recorded)
		r.recorded = nil
	}
	entries := batch.GetEntries()
	after := r.progress.applied.Seq
	if len(entries) == 0 {
		return nil
	}
	r.engine.metrics.appliedEntries.Add(float64(len(entries)))
	f := &outcomeChecker{build: &r.engine.build, nameOf: func(uint32) string { return batch.GetBuild() }, recorded: recorded, leads: true, stopsAtOnce: true}
	r.failure = r.progress.apply(entries, r.machine.apply, f)
	if r.failure != nil {
		return r.failure
	}
	raise(&r.engine.dataVersion, uint64(r.progress.version))
	if outcomes.Covers(recorded, r.progress.applied.Seq) || entries[0].GetSchema() != nil { // that entry is alone, and no write
		return nil
	}
	r.unrecorded = &datanodepb.Outcomes{AfterSequence: after, LastSequence: r.progress.applied.Seq, Refusals: f.messages, Decisions: f.decisions}
	for _, m := range f.messages {
		r.unrecorded.RefusedSequences = append(r.unrecorded.RefusedSequences, m.GetSequence())
	}
	r.unconfirmed = f.unconfirmed != 0 && !r.engine.build.versions.IsDeclared()
	if r.unconfirmed && hasWriteAfterRefusal(r.unrecorded) {
		r.recorded = make(chan struct{})
	}
	return nil
}

func hasWriteAfterRefusal(o *datanodepb.Outcomes) bool {
	refused := o.GetRefusedSequences()
	return len(refused) > 0 && refused[0]+uint64(len(refused)) <= o.GetLastSequence()
}

// recordOutcomes stores a batch without entries, if the last outcomes depend on the build. The
// caller has the turn.
func (r *sharedRegion) recordOutcomes(ctx context.Context) error {
	if r.unrecorded == nil || r.engine.build.versions.IsDeclared() {
		return nil
	}
	return r.store(ctx, nil)
}

func (r *sharedRegion) dataVersionToLog() uint32 {
	return r.engine.build.versionToLog(r.progress.version, r.engine.cohortVersion())
}

func (r *sharedRegion) needsVersionEntry() bool {
	return r.dataVersionToLog() > max(1, r.progress.version)
}

// emptyEntry returns an entry that has only the time and the data version.
func (r *sharedRegion) emptyEntry() *datanodepb.Entry {
	return &datanodepb.Entry{Schema: cmp.Or(r.progress.schema, &metasrvpb.TableSchema{}), TimeMs: time.Now().UnixMilli()}
}
