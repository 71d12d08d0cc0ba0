package fsm

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/checkpoint"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// AppliedState gives readers access to the state after the last applied entry.
//
// A view is a copy-on-write snapshot: after one is created, the machine must copy each page before
// modifying it. At thousands of random writes a second, that is a fifth of a member's work. So
// views are only created when there are readers.
//
// If reads are frequent, a view is published after every entry, and readers never wait. If reads
// are rare, the reader creates the view, and waits a millisecond or two for the current entry.
type AppliedState struct {
	fsm *FSM
	// lastView is the most recent snapshot of the state. It may lag behind pos.
	lastView atomic.Pointer[checkpoint.State]
	// pos holds the index, term and revision of the last applied entry.
	pos atomic.Pointer[machine.Position]
	// reads counts the reads since the last entry, up to minReadsToPublishView.
	reads atomic.Uint32

	waitMu  sync.Mutex
	changed chan struct{}
}

// minReadsToPublishView is the number of reads between two entries at which reads count as
// frequent. With frequent reads, the FSM creates a copy-on-write view after each entry, so that
// readers need not wait.
const minReadsToPublishView = 2

// Load returns a state that includes all entries applied before the call. The caller must not hold
// FSM.mu; see loadLocked.
func (p *AppliedState) Load() *checkpoint.State {
	if p.reads.Load() < minReadsToPublishView {
		p.reads.Add(1)
	}
	pos := p.pos.Load()
	if a := p.lastView.Load(); a.Index() >= pos.Index {
		return a
	}
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	return p.loadLocked()
}

// loadLocked is like Load, but the caller must hold FSM.mu.
func (p *AppliedState) loadLocked() *checkpoint.State {
	was := p.lastView.Load()
	if was.Index() == p.Index() {
		return was
	}
	a := &checkpoint.State{View: p.fsm.machine.View(), Configuration: was.Configuration, ConfigurationIndex: was.ConfigurationIndex}
	p.lastView.Store(a)
	return a
}

// Get returns the current value of key, without the cost of a copy-on-write view.
func (p *AppliedState) Get(key string) ([]byte, bool) {
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	return p.fsm.machine.Get(key)
}

// Position returns the index, term and revision of the last applied entry. It is cheaper than Load.
func (p *AppliedState) Position() *machine.Position { return p.pos.Load() }

// Index returns the index of the last entry that was executed.
func (p *AppliedState) Index() uint64 { return p.pos.Load().Index }

// advance publishes pos as the position of the last applied entry. If reads are frequent, it also
// publishes a new view of the state. The caller must hold FSM.mu.
func (p *AppliedState) advance(pos machine.Position) {
	if p.reads.Swap(0) >= minReadsToPublishView {
		was := p.lastView.Load()
		p.lastView.Store(&checkpoint.State{View: p.fsm.machine.View(), Configuration: was.Configuration, ConfigurationIndex: was.ConfigurationIndex})
	}
	p.setPosition(&pos)
}

// store replaces the state and the configuration. FSM.mu is held.
func (p *AppliedState) store(a *checkpoint.State) {
	pos := a.View.Position()
	p.lastView.Store(a)
	p.setPosition(&pos)
}

func (p *AppliedState) setPosition(pos *machine.Position) {
	p.pos.Store(pos)
	p.waitMu.Lock()
	defer p.waitMu.Unlock()
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Peek calls fn with the current state, without the cost of a copy-on-write view. fn blocks the
// apply loop, so it must return within microseconds. It must not retain any part of the state.
func (p *AppliedState) Peek(fn func(state.View)) {
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	fn(p.fsm.machine)
}

// Wait blocks until reached returns true for the last applied entry, and returns a state that
// includes that entry.
func (p *AppliedState) Wait(ctx context.Context, reached func(*machine.Position) bool) (*checkpoint.State, error) {
	if err := p.AwaitPosition(ctx, reached); err != nil {
		return nil, err
	}
	return p.Load(), nil
}

// AwaitPosition blocks until reached returns true for the last applied entry, or ctx is done.
func (p *AppliedState) AwaitPosition(ctx context.Context, reached func(*machine.Position) bool) error {
	for {
		if reached(p.Position()) {
			return nil
		}
		p.waitMu.Lock()
		if p.changed == nil {
			p.changed = make(chan struct{})
		}
		changed := p.changed
		p.waitMu.Unlock()
		if reached(p.Position()) {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Configuration returns the last applied raft configuration and its log index. It is cheap and
// lock-free.
func (p *AppliedState) Configuration() (raft.Configuration, uint64) {
	s := p.lastView.Load()
	return s.Configuration, s.ConfigurationIndex
}
