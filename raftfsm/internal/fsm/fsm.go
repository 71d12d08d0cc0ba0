package fsm

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/internal/clock"
	"github.com/metasrv/metasrv/raftfsm/internal/statecheck"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const maxFeedBytes = 64 << 20

// FSM executes the committed entries of raft, one after the other, and publishes the state after
// each entry.
type FSM struct {
	// mu guards the fields from machine to failed. It is held while an entry is applied, so that a
	// checkpoint never sees half an entry.
	mu      sync.Mutex
	machine *machine.Machine
	// dirty is the set of keys changed since the last checkpoint. unflushed is the size and CPU
	// time of the entries applied since that checkpoint.
	dirty     map[string]struct{}
	unflushed flushBacklog
	hashes    statecheck.HashHistory
	// failed is set after a fatal error. No further entries are applied.
	failed bool

	// entryBytes is the size of all entries that were executed.
	entryBytes atomic.Uint64

	Feed        *machine.Feed
	Applied     AppliedState
	Checkpoints *Checkpointer
	logs        raft.LogStore
	// awaitDurable waits until an entry is on this member's disk, see logstore.Store.AwaitDurable.
	awaitDurable func(index uint64) error
	snapshots    *snapshotStore
	// installCount counts the snapshots that have replaced the state.
	installCount atomic.Uint64
	// onInstall is called when a snapshot has replaced the state.
	onInstall func()
	// beforeCompaction is RaftHooks.BeforeCompaction, or nil.
	beforeCompaction func()
	fail             func(error)
}

// newFSM returns an FSM that starts from the given state. It calls fail on a fatal error.
func newFSM(from *checkpoint.State, appliers []state.Applier, logs raft.LogStore, fail func(error)) *FSM {
	f := &FSM{
		machine: machine.New(appliers...),
		dirty:   make(map[string]struct{}),
		Feed:    machine.NewFeed(from.View.Revision(), maxFeedBytes),
		logs:    logs,
		fail:    fail,

		awaitDurable: func(uint64) error { return nil },
	}
	f.machine.Reset(from.View)
	f.Applied.fsm = f
	f.Applied.store(from)
	return f
}

// Result is the result that raft returns to the proposer of an entry.
type Result struct {
	Term    uint64
	Outcome machine.Outcome
	Times   EntryTimes
	Err     error
}

// EntryTimes records when an entry was committed and executed on this member.
type EntryTimes struct {
	Index uint64
	// Committed is when raft reported the entry as committed. The leader's own disk write may still
	// have been in progress.
	Committed time.Time
	// Executing and Executed are the beginning and the end of the execution.
	Executing, Executed time.Time
}

// Apply executes one entry.
func (f *FSM) Apply(log *raft.Log) any {
	times := EntryTimes{Index: log.Index, Committed: time.Now()}
	f.Checkpoints.throttle()
	err := f.awaitDurable(log.Index)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil {
		f.failed = true // later entries must not be executed either
	}
	if f.failed {
		return Result{Err: metasrv.ErrOutcomeUnknown.With("this member is stopping, or has failed")}
	}
	if log.Index <= f.Applied.Index() {
		return Result{Err: fmt.Errorf("entry %d was applied before", log.Index)}
	}
	times.Executing = time.Now()
	end := clock.MeasureCPU()
	was := f.machine.Position().Index
	out, err := f.machine.Apply(log.Index, log.Term, log.Data)
	took := end()
	if err != nil {
		f.halt(err)
		return Result{Err: metasrv.ErrOutcomeUnknown.With("this member can't execute the entry: %v", err)}
	}
	for _, key := range out.Written {
		f.dirty[key] = struct{}{}
	}
	f.entryBytes.Add(uint64(len(log.Data)))
	f.hashes.Record(was, log.Index, f.machine.Hash)
	f.Applied.advance(f.machine.Position())
	f.Feed.Publish(out.Revisions)
	f.unflushed = f.unflushed.plus(flushBacklog{bytes: len(log.Data), cpuTime: took})
	f.Checkpoints.setBacklog(f.unflushed)
	times.Executed = time.Now()
	return Result{Term: log.Term, Outcome: out, Times: times}
}

// StoreConfiguration records an entry that changes the raft configuration. Raft doesn't call Apply
// for such entries.
func (f *FSM) StoreConfiguration(index uint64, configuration raft.Configuration) {
	err := f.awaitDurable(index)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.failed = f.failed || err != nil
	if f.failed || index <= f.Applied.Index() {
		return
	}
	var log raft.Log
	if err := f.logs.GetLog(index, &log); err != nil {
		f.halt(fmt.Errorf("read entry %d: %w", index, err))
		return
	}
	was := f.machine.Position().Index
	f.machine.SkipTo(index, log.Term)
	f.hashes.Record(was, index, f.machine.Hash)
	f.Applied.store(&checkpoint.State{View: f.machine.View(), Configuration: configuration, ConfigurationIndex: index})
}

// halt stops applying entries and reports err as fatal, because continuing would diverge from the
// other members. The caller must hold f.mu.
func (f *FSM) halt(err error) {
	f.failed = true
	f.fail(err)
}

// takeDirtyKeys returns the current state, the keys changed since the last checkpoint, and the size
// of that backlog. It resets the keys and the backlog. All three are read atomically, so a
// checkpoint written from them matches exactly one log index.
func (f *FSM) takeDirtyKeys() (*checkpoint.State, []string, flushBacklog) {
	f.mu.Lock()
	defer f.mu.Unlock()
	keys := make([]string, 0, len(f.dirty))
	for key := range f.dirty {
		keys = append(keys, key)
	}
	work := f.unflushed
	f.dirty = make(map[string]struct{}, len(f.dirty))
	f.unflushed = flushBacklog{}
	f.Checkpoints.unflushedBytes.Store(0)
	return f.Applied.loadLocked(), keys, work
}

// restoreDirtyKeys undoes takeDirtyKeys after a failed checkpoint, so that the next checkpoint
// writes the keys.
func (f *FSM) restoreDirtyKeys(keys []string, work flushBacklog) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range keys {
		f.dirty[key] = struct{}{}
	}
	f.unflushed = f.unflushed.plus(work)
	f.Checkpoints.setBacklog(f.unflushed)
}

// Snapshot implements raft.FSM, so that raft can compact the log. It copies no data: Persist on the
// result just advances the checkpoint to the current applied index.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	installs := f.installCount.Load()
	return &localSnapshot{index: f.Applied.Index(), fsm: f, installCount: installs}, nil
}

// Restore replaces the state with the snapshot that the snapshot store has received and verified.
// Checkpoints are blocked meanwhile. The dirty keys are discarded, because they belong to the old
// state.
func (f *FSM) Restore(source io.ReadCloser) error {
	_ = source.Close()
	if err := f.snapshots.checkReceivedSnapshot(); err != nil {
		return err // not fatal: the state is unchanged, and the leader resends
	}
	err := f.Checkpoints.replaceFile(func(old *checkpoint.File) (*checkpoint.File, uint64, error) {
		file, a, err := f.snapshots.install(old)
		if err != nil {
			return nil, 0, err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		clear(f.dirty)
		f.unflushed = flushBacklog{}
		f.Checkpoints.unflushedBytes.Store(0)
		f.machine.Reset(a.View)
		f.hashes.Clear()
		f.Applied.store(a)
		f.Feed.Reset(a.View.Revision())
		f.installCount.Add(1)
		f.onInstall()
		return file, a.Index(), nil
	})
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.halt(fmt.Errorf("install snapshot: %w", err))
	}
	return err
}

// localSnapshot is a raft.FSMSnapshot that holds only a log index. It needs no data, because the
// checkpoint on disk serves as the snapshot.
type localSnapshot struct {
	index uint64
	fsm   *FSM
	// installCount is the value of FSM.installCount when this snapshot was created. Persist uses it
	// to detect a concurrent snapshot install.
	installCount uint64
}

var errStateReplaced = errors.New("a snapshot has replaced the state")

// Persist waits until the checkpoint on disk has reached s.index.
//
// It fails if a snapshot from the leader was installed after s was created. Raft would otherwise
// record the stale s.index as its latest snapshot, reject the leader's next entries, and be sent
// snapshots forever. This race is common, because raft waits for a running install before it calls
// Persist.
func (s *localSnapshot) Persist(raft.SnapshotSink) error {
	if s.fsm.beforeCompaction != nil {
		s.fsm.beforeCompaction()
	}
	if err := s.fsm.Checkpoints.FlushTo(s.index); err != nil {
		return err
	}
	if s.fsm.installCount.Load() != s.installCount {
		return errStateReplaced
	}
	return nil
}

// Release implements raft.FSMSnapshot. There is nothing to release.
func (s *localSnapshot) Release() {}

// Hashes returns the state hashes at recent log indexes, including the applied index, in no
// particular order.
func (f *FSM) Hashes() []statecheck.Hash {
	f.mu.Lock()
	defer f.mu.Unlock()
	hashes := f.hashes.All()
	if current := f.machine.Position().Index; current > 0 {
		hashes = append(hashes, statecheck.Hash{Index: current, Sum: f.machine.Hash()})
	}
	return hashes
}

// EntryBytes returns the total size of the entries that were executed since the start.
func (f *FSM) EntryBytes() uint64 { return f.entryBytes.Load() }

// RequiredVersion returns the cluster version that a proposal needs, or 0 if its kind is unknown.
func (f *FSM) RequiredVersion(p *state.Proposal) uint32 {
	return f.machine.RequiredVersion(p.Kind, p.Payload)
}
