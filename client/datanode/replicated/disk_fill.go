package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/datanode/internal/sharedlog"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// diskCopy is the state of a target, which loads its rows from a snapshot of each source, and then
// applies the writes to its keys. If it learns no outcomes, it applies uncommitted entries too,
// because it can start again.
type diskCopy struct {
	// cursors has the progress in each source, or nil without a usable copy.
	cursors []progress
	// dirty is false while the machine is empty.
	dirty bool
	// fileIncomplete is true if the header in the file is known to name no sources.
	fileIncomplete bool
}

func (b *diskBackend) copySources(ctx context.Context, sources []source, keep func(string) bool) error {
	if err := b.markIncomplete(b.machine.Load()); err != nil {
		return err
	}
	err := sharedlog.ErrNotInLog
	if b.copy.cursors != nil {
		err = b.followSources(ctx, sources, keep)
	}
	if errors.Is(err, sharedlog.ErrNotInLog) {
		if err = b.loadSources(ctx, sources, keep); err == nil {
			err = b.followSources(ctx, sources, keep)
		}
	}
	if err != nil {
		b.copy.cursors = nil
	}
	return explainOverrun(err)
}

// explainOverrun adds the cause to an error of a copy that has lost the log it follows.
func explainOverrun(err error) error {
	if errors.Is(err, sharedlog.ErrNotInLog) {
		return fmt.Errorf("%w, because more was written during the copy than MaxLogBytes keeps", err)
	}
	return err
}

// markIncomplete durably marks m as an incomplete copy. It must precede any change to m.
func (b *diskBackend) markIncomplete(m *openMachine) error {
	if b.copy.fileIncomplete && m == b.machine.Load() {
		return nil
	}
	header := &datanodepb.SnapshotHeader{Filling: true}
	err := b.r.withTurn(func() error { return b.switchTo(m, header, progressOf(header)) })
	b.copy.fileIncomplete = err == nil
	return err
}

func (b *diskBackend) loadSources(ctx context.Context, sources []source, keep func(string) bool) error {
	if b.copy.dirty {
		if err := b.withSpare(b.markIncomplete); err != nil {
			return err
		}
	}
	b.copy.cursors, b.copy.dirty = nil, true
	for _, s := range sources {
		s.keepForReader(b.r, s.checkpointSeq.Load())
		v, err := s.backend.(*diskBackend).view()
		if err != nil {
			return err
		}
		if err := b.announceVersion(b.machine.Load(), s.versionOf(v.frozenProgress)); err != nil {
			v.close()
			return err
		}
		err = v.copyRows(keep, func(rows []Row) error {
			return cmp.Or(ctx.Err(), b.loadRows(b.machine.Load(), rows))
		})
		if v.close(); err != nil {
			return fmt.Errorf("copy region %s: %w", s.info.Region, err)
		}
		b.copy.cursors = append(b.copy.cursors, progress{applied: v.applied, schema: v.schema, version: v.version, ids: writeids.Merge(v.ids)})
	}
	return nil
}

// followSources applies the new entries of the sources, and advances their ends.
func (b *diskBackend) followSources(ctx context.Context, sources []source, keep func(string) bool) error {
	apply := func(batch Batch) error { return b.applyKept(batch, keep) }
	for i, s := range sources {
		cursor := &b.copy.cursors[i]
		s.keepForReader(b.r, cursor.applied.Seq)
		if err := s.replay(ctx, cursor, s.LogEnd().Seq, apply, true); err != nil {
			return fmt.Errorf("copy the log of region %s: %w", s.info.Region, err)
		}
		if cursor.refusals.last() > s.applied().Seq {
			s.awaitSettled(ctx)
		}
		if err := s.checkRefusals(cursor.freeze()); err != nil {
			return err
		}
		sources[i].end = cursor.applied
	}
	return nil
}

// applyKept applies the writes whose keys pass keep. The retries of the others never come here.
func (b *diskBackend) applyKept(all Batch, keep func(string) bool) error {
	for i, w := range all.Writes {
		if !keep(w.Key) {
			all.Writes[i].Refusal = errOutcomeLost
		}
	}
	all.Position = datanode.InheritedEntry
	m := b.machine.Load()
	return m.use(func() error { return applyUnrefused(all, m.Apply) })
}

func (b *diskBackend) completeCopy(_ context.Context, sources []source, _ func(string) bool) error {
	var from []*frozenProgress
	for _, cursor := range b.copy.cursors {
		from = append(from, cursor.freeze())
	}
	p, header, err := b.r.inherit(from, sources)
	if err == nil {
		err = b.syncAt(b.machine.Load(), header)
	}
	if err != nil {
		b.copy.cursors = nil
		return err
	}
	return b.r.withTurn(func() error {
		header.Machine = uint32(b.machine.Load().slot)
		err := b.r.savePrepared(header, nil)
		b.copy.fileIncomplete = b.copy.fileIncomplete && b.r.logHasSnapshot()
		if err != nil {
			return err
		}
		b.r.mu.Lock()
		defer b.r.mu.Unlock()
		b.r.setProgress(p)
		return nil
	})
}

// completesCheaply is true, because an early Sync also leaves little for the pause.
func (b *diskBackend) completesCheaply([]source) bool { return true }

func (b *diskBackend) endCopy() { b.copy.cursors, b.copy.fileIncomplete = nil, false }
