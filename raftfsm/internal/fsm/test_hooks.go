package fsm

// The methods in this file exist only for the integration tests in package raftfsm.

// Pause blocks checkpoints like a slow disk, until resume is called.
func (cp *Checkpointer) Pause() (resume func()) {
	cp.mu.Lock()
	return cp.mu.Unlock
}

// SetFlushBytes changes Limits.FlushBytes.
func (cp *Checkpointer) SetFlushBytes(bytes int) {
	cp.fsm.mu.Lock()
	defer cp.fsm.mu.Unlock()
	cp.limits.FlushBytes = bytes
}

// HoldEntries delays the execution of entries until the next checkpoint.
func (cp *Checkpointer) HoldEntries() { cp.holdEntries.Store(true) }

// HoldsEntries reports whether applying entries is paused until the next checkpoint.
func (cp *Checkpointer) HoldsEntries() bool { return cp.holdEntries.Load() }

// Installs returns the number of snapshots that have replaced the state.
func (f *FSM) Installs() uint64 { return f.installs.Load() }

// ResetLoads resets the count of Load calls, and reports whether there were any since the last
// entry or reset.
func (p *Applied) ResetLoads() bool { return p.reads.Swap(0) > 0 }
