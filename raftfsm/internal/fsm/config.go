package fsm

import (
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Config holds the settings and dependencies of an FSM.
type Config struct {
	// Dir is the data folder.
	Dir      string
	Appliers []state.Applier
	// CommandVersion is the highest command version that the member supports. CheckVersion returns
	// an error for an unsupported cluster version.
	CommandVersion uint32
	CheckVersion   func(cluster uint32) error
	Log            raft.LogStore
	Limits         CheckpointLimits
	Logger         *slog.Logger
	// Fail is called on a fatal error, to stop the member.
	Fail func(error)
	// Closing is closed as soon as the member begins to close.
	Closing  <-chan struct{}
	Watchdog *disk.Watchdog
	Space    *disk.Space
	// AfterCheckpoint, if set, is called after each checkpoint that was written.
	AfterCheckpoint func()
	// WrapWrite and BeforeInstallCall, if set, let tests simulate disks that are slow or hang.
	WrapWrite         func(write func() error) error
	BeforeInstallCall func(operation string)
}

// CheckpointLimits holds the thresholds that trigger a checkpoint. raftfsm.Timing documents the
// fields.
type CheckpointLimits struct {
	Flush       time.Duration
	FlushBytes  int
	FlushReplay time.Duration
}

// New returns an FSM that starts from the given state, which must have been loaded from file. The
// FSM owns file until Checkpoints.Close. Call Checkpoints.Start to begin writing checkpoints.
func New(c Config, file *checkpoint.File, from *checkpoint.State) *FSM {
	f := newFSM(from, c.Appliers, c.Log, c.Fail)
	f.machine.SetMaxCommandVersion(c.CommandVersion)
	cp := newCheckpointer(f, file, c.Limits, c.Fail)
	cp.watchdog, cp.disk, cp.afterCheckpoint, cp.closing, cp.log = c.Watchdog, c.Space, c.AfterCheckpoint, c.Closing, c.Logger
	if c.WrapWrite != nil {
		cp.wrapWrite = c.WrapWrite
	}
	f.snapshots = &snapshotStore{fsm: f, checkpointer: cp, dir: c.Dir, log: c.Logger, checkVersion: c.CheckVersion, beforeInstallCall: c.BeforeInstallCall}
	return f
}

// RaftHooks are the functions that an FSM needs only while raft runs.
type RaftHooks struct {
	// AwaitDurable waits until an entry is on this member's disk.
	AwaitDurable func(index uint64) error
	// CheckSender is called before a snapshot at index is received from the metasrv leader. An
	// error rejects the snapshot.
	CheckSender func(index uint64) error
	// OnInstall is called when a snapshot has replaced the state.
	OnInstall func()
	// BeforeCompaction is called before raft drops applied entries from the log.
	BeforeCompaction func()
}

// SetRaftHooks sets the hooks. It must be called before raft starts.
func (f *FSM) SetRaftHooks(h RaftHooks) {
	f.awaitDurable, f.onInstall, f.snapshots.checkSender = h.AwaitDurable, h.OnInstall, h.CheckSender
	f.beforeCompaction = h.BeforeCompaction
}

// Snapshots returns the snapshot store for raft.
func (f *FSM) Snapshots() raft.SnapshotStore { return f.snapshots }

// writeDirectly is the default of Config.WrapWrite.
func writeDirectly(write func() error) error { return write() }
