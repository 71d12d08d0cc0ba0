package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/outcomes"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/client/frontend"
	"github.com/metasrv/metasrv/internal/sleep"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// outcomeTimeout is how long a target waits for an outcome. An idle leader sends it within 2 s.
const outcomeTimeout = 3 * time.Second

var errSourceChanged = errors.New("a source has changed during the copy")

// source is a replica that a split or merge copies, up to end. The replica is nil for a copy that
// release 04c172bf has made.
type source struct {
	*replica
	end datanode.Position
}

// fillState has, for a target, an entry of each source. The calls for a target don't overlap.
type fillState struct {
	// The target has followed its sources up to reached. Its saved state has them up to saved.
	reached, saved []datanode.Position
}

// resumeFill takes up what an earlier process has copied into an empty replica.
func (r *replica) resumeFill(header *datanodepb.SnapshotHeader) (err error) {
	for _, p := range header.GetSources() {
		r.fill.saved = append(r.fill.saved, datanode.Position{Epoch: p.GetEpoch(), Seq: p.GetSequence()})
	}
	if r.fill.reached = r.fill.saved; !header.GetFilling() {
		r.fill.reached, err = r.legacySourceEnds()
	}
	return err
}

func keepFunc(keys *partition.Keys) func(key string) bool {
	return func(key string) bool {
		ok, _ := keys.Contains(frontend.Key(key)...) // Fill has checked the type
		return ok
	}
}

// Fill implements datanode.Filler. The copy becomes durable in PrepareSwitch.
func (r *replica) Fill(ctx context.Context, replicas []datanode.Replica, keys *partition.Keys) error {
	if _, err := keys.Contains(frontend.Key("")...); err != nil {
		return fmt.Errorf("the table is not partitioned by its key: %w", err)
	}
	sources := make([]source, len(replicas))
	for i, s := range replicas {
		sources[i] = source{s.(*replica), s.LogEnd()}
		if err := sources[i].checkNotBlocked(); err != nil {
			return err
		}
	}
	if slices.Equal(endsOf(sources), r.fill.reached) {
		return nil
	}
	first := r.fill.reached == nil
	r.fill = fillState{}
	if err := r.discardPrepared(); err != nil {
		return err
	}
	if err := r.backend.copySources(ctx, sources, keepFunc(keys)); err != nil {
		return err
	}
	r.fill.reached = endsOf(sources)
	if first && r.backend.completesCheaply(sources) { // so the pause has no work for an idle region
		return r.PrepareSwitch(ctx, replicas, keys)
	}
	return nil
}

func endsOf(sources []source) (ends []datanode.Position) {
	for _, s := range sources {
		ends = append(ends, s.end)
	}
	return ends
}

// PrepareSwitch implements datanode.FillPreparer. It does all that is left to fail.
func (r *replica) PrepareSwitch(ctx context.Context, replicas []datanode.Replica, keys *partition.Keys) error {
	if len(r.fill.reached) != len(replicas) {
		return errors.New("the copy of the sources is incomplete")
	}
	if slices.Equal(r.fill.saved, r.fill.reached) {
		return nil
	}
	legacyEnds, err := r.legacySourceEnds()
	isLegacy := slices.Equal(legacyEnds, r.fill.reached)
	sources := make([]source, len(replicas))
	for i, end := range r.fill.reached {
		sources[i].end = end
		if s, ok := replicas[i].(*replica); ok && !isLegacy {
			sources[i].replica = s
		} else if !isLegacy {
			err = errSourceChanged
		}
	}
	if err == nil {
		err = r.backend.completeCopy(ctx, sources, keepFunc(keys))
	}
	if err != nil {
		r.fill = fillState{reached: legacyEnds}
		return fmt.Errorf("fill region %s: %w", r.info.Region, err)
	}
	r.fill = fillState{endsOf(sources), endsOf(sources)}
	return nil
}

// Filled implements datanode.Filler.
func (r *replica) Filled() ([]datanode.Position, error) { return r.fill.reached, nil }

// FinishFill implements datanode.Filler. It writes no rows, unless the switch has not waited for
// this replica.
func (r *replica) FinishFill(ctx context.Context, sources []datanode.Replica, keys *partition.Keys) error {
	switched := r.fill.reached
	if err := r.PrepareSwitch(ctx, sources, keys); err != nil || !slices.Equal(r.fill.saved, switched) {
		return cmp.Or(err, errSourceChanged)
	}
	r.backend.endCopy()
	if err := r.withTurn(r.copyPreparedToFile); err != nil {
		return err
	}
	if err := r.alignLog(); err != nil {
		return err
	}
	r.countPrepared(0)
	return os.RemoveAll(r.path(legacySourcesDir))
}

// inherit returns the progress of a target, and the header of its snapshot.
func (r *replica) inherit(from []*frozenProgress, sources []source) (progress, *datanodepb.SnapshotHeader, error) {
	p := progress{applied: datanode.InheritedEntry, refusals: refusals{after: datanode.InheritedEntry.Seq}}
	p.version = r.versionOf(from[0])
	var ids []writeids.History
	for _, s := range from {
		if version := r.versionOf(s); version != p.version {
			return p, nil, fmt.Errorf("the regions have the data versions %d and %d; try again once they have the same", p.version, version)
		}
		ids = append(ids, s.ids)
		if isNewer(s.schema, p.schema) {
			p.schema = s.schema
		}
	}
	p.ids = writeids.Merge(ids...)
	header := p.freeze().header()
	header.Filling = true
	for _, s := range sources {
		header.Sources = append(header.Sources, &datanodepb.LogPosition{Epoch: s.end.Epoch, Sequence: s.end.Seq})
	}
	return p, header, nil
}

// versionOf returns the data version of the machine that has a state.
func (r *replica) versionOf(p *frozenProgress) uint32 {
	return cmp.Or(p.version, r.s.build.lowestVersion())
}

// replay applies the source's log to a copy, up to last. With waits, it first waits briefly for
// each outcome. If another build has logged a write, it always waits, and for longer.
func (s source) replay(ctx context.Context, p *progress, last uint64, to applier, waits bool) error {
	began := time.Now()
	if waits && p.applied.Seq < last {
		s.awaitSettled(ctx) // a leader also sends the outcomes to the copies of its followers
	}
	for ; ; s.awaitSettled(ctx) {
		f := s.newChecker(p.applied.Seq, last)
		f.waits = waits && time.Since(began) < commitTimeout
		err := cmp.Or(s.checkNotBlocked(), p.replay(ctx, s.readLog, last, to, f))
		if b := asBlockage(err); b == nil || !b.unrecorded || time.Since(began) > outcomeTimeout {
			return err
		}
		sleep.For(ctx, time.Millisecond)
	}
}

// awaitSettled waits briefly until the source has applied its current log.
func (s source) awaitSettled(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	for began, end := time.Now(), s.LogEnd(); !s.settle(limited, end) && time.Since(began) < commitTimeout; {
		if !sleep.For(ctx, max(commitPollInterval, time.Since(began)/2)) { // a wide table has many waiters
			return
		}
	}
}

// checkRefusals returns an error if a copy has refused a write that the source has applied.
func (s source) checkRefusals(copied *frozenProgress) error {
	refusing := &datanodepb.Outcomes{LastSequence: copied.applied.Seq, RefusedSequences: copied.refusals.seqs}
	if seq := outcomes.FirstApplied(refusing, s.current.Load().outcomes(0)); seq != 0 {
		return fmt.Errorf("the copy has refused write %d, which region %s has applied", seq, s.info.Region)
	}
	return nil
}
