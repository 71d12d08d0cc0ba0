package fsm

// The methods in this file exist only for the integration tests in package raftfsm.

// Pause blocks checkpoints like a slow disk, until resume is called.
func (cp *Checkpointer) Pause() (resume func()) {
	cp.mu.Lock()
	return cp.mu.Unlock
}

// SetFlushBytes changes CheckpointLimits.FlushBytes.
func (cp *Checkpointer) SetFlushBytes(bytes int) {
	cp.fsm.mu.Lock()
	defer cp.fsm.mu.Unlock()
	cp.limits.FlushBytes = bytes
}

// PauseApply delays the execution of entries until the next checkpoint.
func (cp *Checkpointer) PauseApply() { cp.applyPaused.Store(true) }

// IsApplyPaused reports whether applying entries is paused until the next checkpoint.
func (cp *Checkpointer) IsApplyPaused() bool { return cp.applyPaused.Load() }

// SnapshotInstallCount returns the number of snapshots that have replaced the state.
func (f *FSM) SnapshotInstallCount() uint64 { return f.installCount.Load() }

// ResetReadCount resets the count of Load calls, and reports whether there were any since the last
// entry or reset.
func (p *AppliedState) ResetReadCount() bool { return p.reads.Swap(0) > 0 }
