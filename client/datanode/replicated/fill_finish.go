package replicated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/client/datanode"
	"github.com/metasrv/metasrv/client/frontend"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	"github.com/metasrv/metasrv/router/partition"
)

// FinishFill implements datanode.Filler. It opens the copy of a source only if that is gone.
func (r *replica) FinishFill(_ context.Context, sources []datanode.Replica, keys *partition.Keys) (err error) {
	ends, err := r.Filled()
	if err != nil || len(ends) != len(sources) {
		return cmp.Or(err, errors.New("the copy of the sources is incomplete"))
	}
	var applied, copies []*replica
	defer func() {
		for _, c := range copies {
			err = errors.Join(err, c.Close())
		}
		if err == nil {
			err = os.RemoveAll(r.sourcesDir())
		}
	}()
	for i, end := range ends {
		source, _ := sources[i].(*replica)
		if source == nil || source.LogEnd() != end {
			info := r.info
			info.Dir, info.New = r.sourceDir(i), false
			if source, err = r.s.openReplica(info); err != nil {
				return err
			}
			copies = append(copies, source)
		}
		if err := source.applyThrough(end); err != nil { // the switch has committed it
			return err
		}
		applied = append(applied, source)
	}
	return r.buildFrom(applied, keys)
}

// buildFrom durably replaces the state by the given keys of sources.
func (r *replica) buildFrom(sources []*replica, keys *partition.Keys) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.closeMachine(); err != nil {
		return err
	}
	r.machine, r.writes, r.writesByID = r.s.newMachine(r.info), nil, map[string]*datanodepb.AppliedWrite{}
	r.schema.Store(nil)
	// A state can only be converted to a newer schema, so the oldest source comes first.
	slices.SortStableFunc(sources, func(a, b *replica) int { return cmp.Compare(a.schemaRank(), b.schemaRank()) })
	for _, source := range sources {
		if err := r.inherit(source, keys); err != nil {
			return fmt.Errorf("fill region %s: %w", r.info.Region, err)
		}
	}
	r.applied = datanode.InheritedEntry
	if err := r.saveSnapshot(r.replaceSnapshot); err != nil {
		return err
	}
	r.noteSnapshot()
	return r.log.reset(r.applied) // after a crash, loadSnapshot does this
}

// schemaRank orders state machines by their schemas. It is 0 before the first schema.
func (r *replica) schemaRank() uint64 {
	if s := r.schema.Load(); s != nil {
		return s.Version + 1
	}
	return 0
}

// inherit adds the keys and write ids of source. r.mu is held.
func (r *replica) inherit(source *replica, keys *partition.Keys) error {
	splitter, ok := r.machine.(Splitter)
	if !ok {
		return errors.New("the state machine has no method CopyKeys")
	}
	source.mu.RLock()
	defer source.mu.RUnlock()
	if source.machine == nil || source.applied != source.LogEnd() {
		return errClosed
	}
	r.applySchema(source.schema.Load())
	r.inheritWrites(source.writes)
	return splitter.CopyKeys(source.machine, func(key string) bool {
		ok, _ := keys.Contains(frontend.Key(key)...) // Fill has checked the type
		return ok
	})
}

// inheritWrites adds the recent writes of a source. Their times become relative to its last write,
// because each source has its own clock. The first write of the region shifts them to its clock.
func (r *replica) inheritWrites(writes []*datanodepb.AppliedWrite) {
	for _, w := range writes {
		at := min(0, w.GetTimeMs()-writes[len(writes)-1].GetTimeMs())
		if known := r.writesByID[string(w.GetWriteId())]; known != nil {
			known.TimeMs = max(known.TimeMs, at)
			continue
		}
		w = proto.CloneOf(w)
		w.TimeMs, r.writes, r.writesByID[string(w.GetWriteId())] = at, append(r.writes, w), w
	}
	slices.SortStableFunc(r.writes, func(a, b *datanodepb.AppliedWrite) int { return cmp.Compare(a.GetTimeMs(), b.GetTimeMs()) })
}
