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

const feedBytes = 64 << 20

// FSM executes the committed entries of raft, one after the other, and publishes the state after
// each entry.
type FSM struct {
	// mu is held while an entry is executed, so that a checkpoint falls between two entries. It
	// guards the fields up to failed.
	mu      sync.Mutex
	machine *machine.Machine
	// dirty has the keys that changed since the last checkpoint. unflushed measures the entries
	// that were executed since then.
	dirty     map[string]struct{}
	unflushed unflushed
	hashes    statecheck.Ring
	// failed means that no further entry is executed.
	failed bool

	// entryBytes is the size of all entries that were executed.
	entryBytes atomic.Uint64

	Feed        *machine.Feed
	Applied     Applied
	Checkpoints *Checkpointer
	logs        raft.LogStore
	// awaitDurable waits until an entry is on this member's disk, see logstore.Store.AwaitDurable.
	awaitDurable func(index uint64) error
	snapshots    *snapshotStore
	// installs counts the snapshots that have replaced the state.
	installs atomic.Uint64
	// installed is called when a snapshot has replaced the state.
	installed func()
	fail      func(error)
}

// newFSM returns an fsm that continues from a state. It calls fail when the member can't go on.
func newFSM(from *checkpoint.State, appliers []state.Applier, logs raft.LogStore, fail func(error)) *FSM {
	f := &FSM{
		machine: machine.New(appliers...),
		dirty:   make(map[string]struct{}),
		Feed:    machine.NewFeed(from.View.Revision(), feedBytes),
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

// EntryTimes says when an entry was committed and executed on this member.
type EntryTimes struct {
	Index uint64
	// Committed is when raft knew that a majority has the entry. Raft counts the leader's own disk
	// as if its write had ended at once.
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
	f.unflushed = f.unflushed.plus(unflushed{bytes: len(log.Data), cpuTime: took})
	f.Checkpoints.setUnflushed(f.unflushed)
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

// halt stops the execution of entries, because this member's state would differ from the state of
// the others. f.mu is held.
func (f *FSM) halt(err error) {
	f.failed = true
	f.fail(err)
}

// takeDirty returns the current state, the keys that have changed since the last checkpoint, and
// the measure of the entries that were executed since then. All three belong to the same index, so
// a checkpoint that is written from them is the state at exactly that index.
func (f *FSM) takeDirty() (*checkpoint.State, []string, unflushed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	keys := make([]string, 0, len(f.dirty))
	for key := range f.dirty {
		keys = append(keys, key)
	}
	work := f.unflushed
	f.dirty = make(map[string]struct{}, len(f.dirty))
	f.unflushed = unflushed{}
	f.Checkpoints.unflushedBytes.Store(0)
	return f.Applied.latest(), keys, work
}

// restoreDirty adds the keys of a checkpoint that could not be written to the keys of the next
// checkpoint.
func (f *FSM) restoreDirty(keys []string, work unflushed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, key := range keys {
		f.dirty[key] = struct{}{}
	}
	f.unflushed = f.unflushed.plus(work)
	f.Checkpoints.setUnflushed(f.unflushed)
}

// Snapshot lets raft drop log entries that the checkpoint has. It copies no data. Persist waits
// until the checkpoint has all entries that are applied now.
func (f *FSM) Snapshot() (raft.FSMSnapshot, error) {
	installs := f.installs.Load()
	return &localSnapshot{index: f.Applied.Index(), fsm: f, installs: installs}, nil
}

// Restore replaces the state by the one that the snapshot store has received and verified. No
// checkpoint is written meanwhile. The dirty keys are forgotten, because they belong to the old
// state.
func (f *FSM) Restore(source io.ReadCloser) error {
	_ = source.Close()
	if err := f.snapshots.checkReceived(); err != nil {
		return err // nothing has changed, and the metasrv leader sends another one
	}
	err := f.Checkpoints.replace(func(old *checkpoint.File) (*checkpoint.File, uint64, error) {
		file, a, err := f.snapshots.install(old)
		if err != nil {
			return nil, 0, err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		clear(f.dirty)
		f.unflushed = unflushed{}
		f.Checkpoints.unflushedBytes.Store(0)
		f.machine.Reset(a.View)
		f.hashes.Clear()
		f.Applied.store(a)
		f.Feed.Reset(a.View.Revision())
		f.installs.Add(1)
		f.installed()
		return file, a.Index(), nil
	})
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.halt(fmt.Errorf("install snapshot: %w", err))
	}
	return err
}

// localSnapshot is the checkpoint on disk, once it has times an index.
type localSnapshot struct {
	index uint64
	fsm   *FSM
	// installs is the number of installed snapshots before the index was read.
	installs uint64
}

var errReplaced = errors.New("a snapshot has replaced the state")

// Persist waits until the checkpoint on disk has times the index. It fails if a snapshot was
// installed since the call of Snapshot. Otherwise raft would take this lower index for the index of
// its latest snapshot. It would refuse the next entries of the metasrv leader, and would be sent
// snapshots without end. An install between the two calls is likely, because raft waits there until
// a running install has ended.
func (s *localSnapshot) Persist(raft.SnapshotSink) error {
	if err := s.fsm.Checkpoints.FlushTo(s.index); err != nil {
		return err
	}
	if s.fsm.installs.Load() != s.installs {
		return errReplaced
	}
	return nil
}

// Release does nothing: the checkpoint stays.
func (s *localSnapshot) Release() {}

// Hashes returns the hashes of the latest states and of the current state, in no particular order.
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
func (f *FSM) RequiredVersion(p *state.Proposal) uint32 { return f.machine.Needs(p.Kind, p.Payload) }
