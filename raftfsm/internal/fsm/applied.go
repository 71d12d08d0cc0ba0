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

// Applied has the state after the last entry, for readers.
//
// A view shares the tree with the machine. Once a view was taken, the machine copies every page
// before it writes to the page. With thousands of random writes a second, that is a fifth of the
// work of a member. So a view is taken only if somebody reads.
//
// While there are many reads, every entry publishes a view, and readers get it without waiting. If
// reads are rare, the reader takes the view itself. It then waits for the entry that is being
// executed, which takes a millisecond or two.
type Applied struct {
	fsm *FSM
	// lastView is the latest state with a view. It may be older than pos.
	lastView atomic.Pointer[checkpoint.State]
	// pos is the position of the machine.
	pos atomic.Pointer[machine.Position]
	// reads counts the reads since the last entry, up to publishThreshold.
	reads atomic.Uint32

	waitMu  sync.Mutex
	changed chan struct{}
}

// publishThreshold is the number of reads between two entries that makes the second entry publish
// its state.
const publishThreshold = 2

// Load returns the state after the last entry that was executed before the call. The caller must
// not hold FSM.mu. A caller that holds it uses latest.
func (p *Applied) Load() *checkpoint.State {
	if p.reads.Load() < publishThreshold {
		p.reads.Add(1)
	}
	pos := p.pos.Load()
	if a := p.lastView.Load(); a.Index() >= pos.Index {
		return a
	}
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	return p.latest()
}

// latest returns the current state. FSM.mu is held.
func (p *Applied) latest() *checkpoint.State {
	was := p.lastView.Load()
	if was.Index() == p.Index() {
		return was
	}
	a := &checkpoint.State{View: p.fsm.machine.View(), Configuration: was.Configuration, ConfigurationIndex: was.ConfigurationIndex}
	p.lastView.Store(a)
	return a
}

// Get returns the current value of a key without taking a view.
func (p *Applied) Get(key string) ([]byte, bool) {
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	return p.fsm.machine.Get(key)
}

// Position returns the position of the state that Load returns, without taking a view.
func (p *Applied) Position() *machine.Position { return p.pos.Load() }

// Index returns the index of the last entry that was executed.
func (p *Applied) Index() uint64 { return p.pos.Load().Index }

// advance sets the position after an entry. FSM.mu is held.
func (p *Applied) advance(pos machine.Position) {
	if p.reads.Swap(0) >= publishThreshold {
		was := p.lastView.Load()
		p.lastView.Store(&checkpoint.State{View: p.fsm.machine.View(), Configuration: was.Configuration, ConfigurationIndex: was.ConfigurationIndex})
	}
	p.setPosition(&pos)
}

// store replaces the state and the configuration. FSM.mu is held.
func (p *Applied) store(a *checkpoint.State) {
	pos := a.View.Position()
	p.lastView.Store(a)
	p.setPosition(&pos)
}

func (p *Applied) setPosition(pos *machine.Position) {
	p.pos.Store(pos)
	p.waitMu.Lock()
	defer p.waitMu.Unlock()
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

// Peek calls use with the current state, between two entries, without taking a view. Entries wait
// for use, so use must end within microseconds. It must not keep any part of the state.
func (p *Applied) Peek(use func(state.View)) {
	p.fsm.mu.Lock()
	defer p.fsm.mu.Unlock()
	use(p.fsm.machine)
}

// Wait waits until the position fulfils the condition, and returns the state at that position or a
// later one.
func (p *Applied) Wait(ctx context.Context, reached func(*machine.Position) bool) (*checkpoint.State, error) {
	if err := p.AwaitPosition(ctx, reached); err != nil {
		return nil, err
	}
	return p.Load(), nil
}

// AwaitPosition waits until the position fulfils the condition.
func (p *Applied) AwaitPosition(ctx context.Context, reached func(*machine.Position) bool) error {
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

// Configuration returns the raft configuration that was applied last, and its index. It takes no
// view and no lock.
func (p *Applied) Configuration() (raft.Configuration, uint64) {
	s := p.lastView.Load()
	return s.Configuration, s.ConfigurationIndex
}
