package raftfsm

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"go.opentelemetry.io/otel/trace"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/disk"
	"github.com/metasrv/metasrv/raftfsm/internal/broken"
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Limits of a batch, which becomes one entry, and of the queue of batches. No batch is larger than
// the largest command alone.
const (
	maxBatchCommands = 4096
	maxBatchBytes    = maxCommandBytes
	maxQueuedBytes   = 64 << 20
	maxCommandBytes  = 4 << 20
)

// enqueueTimeout limits the wait for raft's queue, but not the wait for the commit.
const enqueueTimeout = 5 * time.Second

// batch has the commands of the requests that share an entry.
type batch struct {
	// entry is the encoding of the commands, see state.Prepared.
	entry    []byte
	commands int
	// large is the number of bytes that the batch holds in largeCommands.
	large int64
	// done is closed when the batch is executed or has failed. All its requests wait for that.
	done chan struct{}
	// stages, outcome and err are set before done is closed.
	stages  writeStages
	outcome machine.Outcome
	err     error
}

// proposer combines the commands of concurrent requests in one entry (group commit). Only one entry
// is in progress at a time, and the next batch grows meanwhile. An idle member adds no delay.
type proposer struct {
	// mu guards the fields up to closed, and delay.target.
	mu    sync.Mutex
	queue []*batch
	// bytes and waiting are the size and the number of the commands in the queue.
	bytes, waiting int
	// batchCapacity is the initial capacity of a new batch, in bytes.
	batchCapacity int
	// closed means that no further command is accepted.
	closed bool
	// wake signals a new command.
	wake  chan struct{}
	delay batchDelay
	large largeCommands
}

func newProposer() *proposer {
	return &proposer{wake: make(chan struct{}, 1), delay: batchDelay{reached: make(chan struct{}, 1)}, large: newLargeCommands()}
}

// add encodes a command and appends it to the open batch. It returns the batch and the command's
// position in it. A large command may have to wait first.
func (p *proposer) add(ctx context.Context, proposal *state.Proposal) (*batch, int, error) {
	// Refuse a command that another build could not decode. It would stop every member, and again
	// after each restart.
	command, err := state.Prepare(proposal)
	if err != nil {
		return nil, 0, metasrv.ErrInvalidArgument.With("%s: %v", proposal.Kind, err)
	}
	size := command.Size()
	if size > maxCommandBytes {
		return nil, 0, metasrv.InvalidArgument("", "the request has %d bytes, at most %d are allowed", size, maxCommandBytes)
	}
	large, err := p.large.acquire(ctx, proposal, size)
	if err != nil {
		return nil, 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		p.large.release(large)
		return nil, 0, metasrv.ErrNotReady.With("this member is stopping")
	case p.bytes+size > maxQueuedBytes:
		p.large.release(large)
		return nil, 0, metasrv.ErrOverloaded.With("%d bytes of requests are waiting to be written. Try again later", p.bytes)
	}
	var open *batch
	if len(p.queue) > 0 {
		open = p.queue[len(p.queue)-1]
	}
	if open == nil || open.commands == maxBatchCommands || len(open.entry)+size > maxBatchBytes {
		open = &batch{entry: make([]byte, 0, max(p.batchCapacity, state.EntryHeaderBytes+size)), done: make(chan struct{})}
		p.queue = append(p.queue, open)
	}
	open.entry = command.Append(open.entry)
	open.commands++
	open.large += large
	p.waiting++
	p.bytes += size
	p.delay.commandAdded(p.waiting, p.bytes)
	select {
	case p.wake <- struct{}{}:
	default:
	}
	return open, open.commands - 1, nil
}

// next removes the oldest batch from the queue and returns it, or nil if the queue is empty. No
// further command is added to that batch.
func (p *proposer) next() *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil
	}
	b := p.queue[0]
	p.queue = p.queue[1:]
	p.waiting -= b.commands
	p.bytes -= len(b.entry) - state.EntryHeaderBytes
	p.large.release(b.large)
	// Allow for a little more than in this batch.
	p.batchCapacity = min(len(b.entry)*5/4, delayEndBytes)
	return b
}

// run passes batches to commit until ctx ends. Then it refuses the remaining batches.
func (p *proposer) run(ctx context.Context, commit func(*batch)) {
	for ctx.Err() == nil {
		b := p.next()
		if b == nil {
			select {
			case <-p.wake:
			case <-ctx.Done():
			}
			continue
		}
		began := time.Now()
		b.stages.begun = began
		commit(b)
		took := time.Since(began)
		close(b.done)
		p.delayBatch(ctx, b.commands, took)
	}
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for b := p.next(); b != nil; b = p.next() {
		b.err = metasrv.ErrNotReady.With("this member is stopping")
		close(b.done)
	}
}

// Propose executes a command through the log and returns the result of the command. If ctx has a
// span, the stages of the write become spans below it.
func (n *Node) Propose(ctx context.Context, proposal state.Proposal) (state.Result, error) {
	if trace.SpanFromContext(ctx).IsRecording() {
		return n.proposeTraced(ctx, &proposal)
	}
	b, position, err := n.propose(ctx, &proposal)
	if err != nil {
		return state.Result{}, err
	}
	return b.outcome.Result(position)
}

// propose executes a command in a batch. It returns the batch and the command's position in it.
// After an error, the batch is nil unless the batch itself has failed.
func (n *Node) propose(ctx context.Context, proposal *state.Proposal) (*batch, int, error) {
	if err := n.leader.await(ctx); err != nil {
		return nil, 0, err
	}
	if err := n.monitor.requireSpace(*proposal); err != nil {
		return nil, 0, err
	}
	if err := n.requireFlushed(*proposal); err != nil {
		return nil, 0, err
	}
	if err := n.stateCheck.RequireAgreement(proposal.Kind); err != nil {
		return nil, 0, err
	}
	if err := n.versions.checkProposal(proposal); err != nil {
		return nil, 0, err
	}
	if broken.Has("once") {
		proposal.ID = nil
	}
	b, position, err := n.proposer.add(ctx, proposal)
	if err != nil {
		return nil, 0, err
	}
	select {
	case <-b.done:
		return b, position, b.err
	case <-ctx.Done():
		return nil, 0, metasrv.ErrOutcomeUnknown.With("the request ended while it was being written: %v", context.Cause(ctx))
	}
}

// requireFlushed returns ErrOverloaded for commands of clients while the checkpoint lags too far
// behind. Duties go on.
func (n *Node) requireFlushed(proposal state.Proposal) error {
	if proposal.PlannedTerm != 0 || !n.fsm.Checkpoints.Overloaded() {
		return nil
	}
	return metasrv.ErrOverloaded.With("the disk of member %s is too slow: "+
		"%d MB of changes are waiting to be written to state.db. Try again later", n.cfg.MemberID, n.fsm.Checkpoints.OverloadBytes()>>20)
}

// commit writes a batch to the log as one entry, and waits until the entry is executed.
func (n *Node) commit(b *batch) {
	l, ok := n.Leadership()
	if !ok {
		b.err = metasrv.ErrNotLeader.With("member %s is not the metasrv leader", n.cfg.MemberID)
		return
	}
	select {
	case <-n.diskWatch.abandoned(): // the signal was meant for an earlier entry
	default:
	}
	future := n.group.raft.Apply(state.FinishEntry(b.entry, n.fsm.Applied.Position().Version, l.Term, l.Now()), enqueueTimeout)
	err := n.awaitEntry(future)
	n.transferGuard.record(err, time.Now())
	if err != nil {
		b.err = proposeError(err)
		return
	}
	result, ok := future.Response().(fsm.Result)
	switch {
	case !ok:
		b.err = metasrv.ErrOutcomeUnknown.With("raft returned no result")
	case result.Err != nil:
		b.err = result.Err
	default:
		b.outcome = result.Outcome
		b.stages.entry = result.Times
		if w := n.storage.latestWrite(); w != nil && w.First <= result.Times.Index && result.Times.Index <= w.Last {
			b.stages.write = *w
		}
	}
}

// awaitEntry waits until an entry is executed, or until it is clear that the entry can't be
// executed for now.
func (n *Node) awaitEntry(future raft.Future) error {
	select {
	case err := <-n.life.futureDone(future):
		return err
	case <-n.diskWatch.abandoned():
		return errNotWrittenHere(n.storage.disk)
	case <-n.life.down.Done():
		return n.life.down.Err()
	}
}

// proposeError converts an error of raft to an error that says whether the command may still be
// executed.
func proposeError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return metasrv.ErrNotLeader.With("%v", err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return metasrv.ErrOverloaded.With("raft accepts no more entries at the moment: %v", err)
	case errors.Is(err, metasrv.ErrDiskFull): // this member's log has refused the entry, so no other member has it
		return err
	}
	// After other errors the entry may be in the log of a majority. Examples are ErrLeadershipLost,
	// ErrRaftShutdown and ErrAbortedByRestore.
	return metasrv.ErrOutcomeUnknown.With("%v", err)
}

// errNotWrittenHere returns the error for an entry that the disk of this member has refused. It
// contains ErrDiskFull as text only: the error itself would mean that no member has the entry.
func errNotWrittenHere(space *disk.Space) error {
	return errors.New("other members may have written the request, but this metasrv leader has not: " + space.FullError().Error())
}
