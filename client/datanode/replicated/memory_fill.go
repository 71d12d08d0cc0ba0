package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// commitTimeout is how long a target waits until its source knows that its log is committed. A
	// region leader of an earlier release never tells it.
	commitTimeout, commitPollInterval = 500 * time.Millisecond, 5 * time.Millisecond
	// scratchDir has the folders of temporary state machines.
	scratchDir = "scratch"
)

// Splitter is a StateMachine whose regions can be split and merged.
type Splitter interface {
	// CopyKeys adds the keys of from for which keep returns true. from has the receiver's type,
	// schema and data version. It must stay unchanged, and is closed later, so the two may share
	// only immutable values. Like Apply, CopyKeys must be deterministic. After an error, the split
	// is rolled back.
	CopyKeys(from StateMachine, keep func(key string) bool) error
}

// heldState is the state of a source at its last entry. It stays unchanged until release.
type heldState struct {
	machine StateMachine
	*frozenProgress
	release func() error
}

// copySources only checks the space. A write may change any key, so only CopyKeys can divide the
// state, after the last write.
func (b *memoryBackend) copySources(context.Context, []source, func(string) bool) error {
	return checkRoom(b.r.s.storage.diskUsage(), 0)
}

func (b *memoryBackend) completeCopy(ctx context.Context, sources []source, keep func(string) bool) (err error) {
	var states []heldState
	release := sync.OnceValue(func() (err error) {
		for _, s := range states {
			err = errors.Join(err, s.release())
		}
		return errors.Join(err, os.RemoveAll(b.r.path(scratchDir)))
	})
	defer func() { err = errors.Join(err, release()) }()
	for _, s := range sources { // first, because a source that is held applies nothing
		if s.replica != nil {
			s.awaitSettled(ctx)
		}
	}
	for i, s := range sources {
		state, err := b.holdState(ctx, i, s)
		if err != nil {
			return err
		}
		states = append(states, state)
		sources[i].end = state.applied
	}
	return b.r.withTurn(func() error {
		return b.r.guard("CopyKeys", func() error {
			p, header, err := b.buildFrom(states, sources, keep)
			if err != nil {
				return err
			}
			// Writes to the sources needn't wait for the disk. The deferred call returns the error.
			_ = release()
			return b.saveBuilt(p, header, sources)
		})
	})
}

// holdState returns the state machine of a source, or else a private one from its files.
func (b *memoryBackend) holdState(ctx context.Context, i int, s source) (heldState, error) {
	if s.replica == nil {
		return b.loadLegacySource(ctx, i)
	}
	if err := s.checkNotBlocked(); err != nil {
		return heldState{}, err
	}
	s.mu.RLock()
	unlock := func() error {
		s.mu.RUnlock()
		return nil
	}
	if machine := s.backend.(*memoryBackend).StateMachine; machine != nil && s.ctx.Err() == nil && s.applied().Seq >= s.end.Seq {
		return heldState{machine, s.current.Load(), unlock}, nil
	}
	s.mu.RUnlock()
	if s.ctx.Err() != nil {
		return heldState{}, context.Cause(s.ctx)
	}
	state, err := b.loadState(i, s.info.Dir, func(p *progress, to applier) error { return s.replay(ctx, p, s.end.Seq, to, false) })
	if err == nil {
		if err = s.checkRefusals(state.frozenProgress); err != nil {
			err = errors.Join(err, state.release())
		}
	}
	return state, err
}

// loadState makes the state of source i from the snapshot in dir, and what replay applies.
func (b *memoryBackend) loadState(i int, dir string, replay func(*progress, applier) error) (heldState, error) {
	info := b.r.info
	info.Dir, info.New = filepath.Join(b.r.path(scratchDir), strconv.Itoa(i)), false
	if err := errors.Join(os.RemoveAll(info.Dir), os.MkdirAll(info.Dir, 0o750)); err != nil {
		return heldState{}, err
	}
	machine, header, err := b.restore(filepath.Join(dir, snapshotFile), info)
	if err != nil {
		return heldState{}, err
	}
	p := progressOf(header)
	if err := replay(&p, machine.apply); err != nil {
		return heldState{}, errors.Join(err, machine.close())
	}
	return heldState{machine.StateMachine, p.freeze(), machine.close}, nil
}

// buildFrom replaces the state in memory by some keys of states. The caller has the turn.
func (b *memoryBackend) buildFrom(states []heldState, sources []source, keep func(string) bool) (progress, *datanodepb.SnapshotHeader, error) {
	b.r.mu.Lock()
	defer b.r.mu.Unlock()
	if err := b.close(); err != nil {
		return progress{}, nil, err
	}
	b.memoryMachine = b.emptyMachine(b.r.info)
	splitter, ok := b.StateMachine.(Splitter)
	if !ok {
		return progress{}, nil, errors.New("the state machine has no method CopyKeys")
	}
	// A state can only be converted to a newer schema, so the oldest source comes first.
	slices.SortStableFunc(states, func(a, b heldState) int { return cmp.Compare(schemaRank(a.schema), schemaRank(b.schema)) })
	var inherited []*frozenProgress
	for _, s := range states {
		inherited = append(inherited, s.frozenProgress)
	}
	p, header, err := b.r.inherit(inherited, sources)
	if err != nil {
		return progress{}, nil, err
	}
	b.setVersion(p.version)
	for _, s := range states {
		b.setSchema(s.schema)
		if err := splitter.CopyKeys(s.machine, keep); err != nil {
			return progress{}, nil, fmt.Errorf("CopyKeys: %w", err)
		}
	}
	return p, header, nil
}

// saveBuilt makes the result of buildFrom durable. The caller has the turn.
func (b *memoryBackend) saveBuilt(p progress, header *datanodepb.SnapshotHeader, sources []source) error {
	save := b.r.savePrepared
	if slices.ContainsFunc(sources, source.mayBeLarge) {
		save = b.r.saveSnapshot
	}
	if err := save(b.describe(header), b.writeTo); err != nil {
		return err
	}
	b.r.mu.Lock()
	defer b.r.mu.Unlock()
	b.r.setProgress(p)
	b.measureFile()
	return nil
}

// completesCheaply reports whether the sources are small and have applied their logs.
func (b *memoryBackend) completesCheaply(sources []source) bool {
	return !slices.ContainsFunc(sources, func(s source) bool { return s.mayBeLarge() || s.applied() != s.end })
}

func (s source) mayBeLarge() bool {
	if s.replica == nil {
		return true
	}
	file, err := os.Stat(s.path(snapshotFile))
	return err != nil || file.Size()+int64(s.Size()) > batchBytes
}

func (b *memoryBackend) endCopy() {}
