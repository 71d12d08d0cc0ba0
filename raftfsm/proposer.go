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
	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/machine"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Size limits for a command, for a batch (one log entry), and for the queue of batches. A batch has
// the same byte limit as a single command.
const (
	maxBatchCommands = 4096
	maxBatchBytes    = maxCommandBytes
	maxQueuedBytes   = 64 << 20
	maxCommandBytes  = 4 << 20
)

// enqueueTimeout is the timeout for enqueueing an entry in raft. It doesn't cover the commit.
const enqueueTimeout = 5 * time.Second

// batch is a group of commands that are committed as one log entry.
type batch struct {
	// entry is the encoding of the commands, see state.PreparedProposal.
	entry    []byte
	commands int
	// largeCommandBytes is the number of bytes that this batch has acquired from the budget for
	// large commands.
	largeCommandBytes int64
	// done is closed when the batch is applied or has failed. All requests in the batch wait on it.
	done chan struct{}
	// stages, latency, outcome and err are set before done is closed.
	stages  writeStages
	latency time.Duration
	outcome machine.Outcome
	err     error
}

// proposer combines the commands of concurrent requests in one entry (group commit). A batch grows
// until proposer.run submits it. An idle member adds no delay.
type proposer struct {
	// mu guards the fields from queue to closed, and delay.targetCommands.
	mu    sync.Mutex
	queue []*batch
	// queuedBytes is the total size of the queued commands, and queuedCommands is their number.
	queuedBytes, queuedCommands int
	// batchCapacity is the initial capacity of a new batch, in bytes.
	batchCapacity int
	// closed means that no further command is accepted.
	closed bool
	// wake signals a new command.
	wake         chan struct{}
	delay        batchDelay
	largeLimiter largeCommandLimiter
}

func newProposer() *proposer {
	return &proposer{wake: make(chan struct{}, 1), delay: batchDelay{targetReached: make(chan struct{}, 1)}, largeLimiter: newLargeCommandLimiter()}
}

// add encodes proposal and appends it to the newest batch. It returns the batch and the command's
// index in it. A large command may block until it fits the budget.
func (p *proposer) add(ctx context.Context, proposal *state.Proposal) (*batch, int, error) {
	// Reject a command that another build could not decode, because once in the log it would stop
	// every member at each replay.
	command, err := state.Prepare(proposal)
	if err != nil {
		return nil, 0, metasrv.ErrInvalidArgument.With("%s: %v", proposal.Kind, err)
	}
	size := command.Size()
	if size > maxCommandBytes {
		return nil, 0, metasrv.InvalidArgument("", "the request has %d bytes, at most %d are allowed", size, maxCommandBytes)
	}
	large, err := p.largeLimiter.acquire(ctx, proposal, size)
	if err != nil {
		return nil, 0, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.closed:
		p.largeLimiter.release(large)
		return nil, 0, metasrv.ErrNotReady.With("this member is stopping")
	case p.queuedBytes+size > maxQueuedBytes:
		p.largeLimiter.release(large)
		return nil, 0, metasrv.ErrOverloaded.With("%d bytes of requests are waiting to be written. Try again later", p.queuedBytes)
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
	open.largeCommandBytes += large
	p.queuedCommands++
	p.queuedBytes += size
	p.delay.endIfTargetReached(p.queuedCommands, p.queuedBytes)
	select {
	case p.wake <- struct{}{}:
	default:
	}
	return open, open.commands - 1, nil
}

// popBatch removes the oldest batch from the queue and returns it, or nil if the queue is empty. No
// further command is added to that batch.
func (p *proposer) popBatch() *batch {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil
	}
	b := p.queue[0]
	p.queue = p.queue[1:]
	p.queuedCommands -= b.commands
	p.queuedBytes -= len(b.entry) - state.EntryHeaderBytes
	p.largeLimiter.release(b.largeCommandBytes)
	// Preallocate the next batch 25% larger than this one.
	p.batchCapacity = min(len(b.entry)*5/4, targetBatchBytes)
	return b
}

// Propose replicates and applies a command, and returns its result. If ctx carries a trace span,
// each stage of the write is recorded as a child span.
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

// propose adds proposal to a batch and waits until it is applied. It returns the batch and the
// command's index in it. On error the batch is nil, unless the whole batch failed.
func (n *Node) propose(ctx context.Context, proposal *state.Proposal) (*batch, int, error) {
	if err := n.leader.awaitLeadership(ctx); err != nil {
		return nil, 0, err
	}
	if err := n.monitor.checkDiskSpaceForProposal(*proposal); err != nil {
		return nil, 0, err
	}
	if err := n.checkCheckpointBacklog(*proposal); err != nil {
		return nil, 0, err
	}
	if err := n.stateCheck.RequireAgreement(proposal.Kind); err != nil {
		return nil, 0, err
	}
	if err := n.versions.checkProposal(proposal); err != nil {
		return nil, 0, err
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

// checkCheckpointBacklog returns ErrOverloaded for client commands while the checkpoint lags too
// far behind. The leader's internal commands are exempt.
func (n *Node) checkCheckpointBacklog(proposal state.Proposal) error {
	if proposal.PlannedTerm != 0 || !n.fsm.Checkpoints.IsOverloaded() {
		return nil
	}
	return metasrv.ErrOverloaded.With("the disk of member %s is too slow: "+
		"%d MB of changes are waiting to be written to state.db. Try again later", n.cfg.MemberID, n.fsm.Checkpoints.OverloadThresholdBytes()>>20)
}

// submitBatch passes a batch to raft as one entry. It is the submitFunc of the proposer.
func (n *Node) submitBatch(b *batch) (await func()) {
	l, ok := n.Leadership()
	if !ok {
		return func() { b.err = metasrv.ErrNotLeader.With("member %s is not the metasrv leader", n.cfg.MemberID) }
	}
	// Raft accepts no entry while it waits for the disk to write an earlier one.
	timeout := max(enqueueTimeout, n.cfg.Timing.messageTimeout())
	rejected := n.fullDisk.nextRejection()
	future := n.group.raft.Apply(state.FinishEntry(b.entry, n.fsm.Applied.Position().Version, l.Term, l.Now()), timeout)
	return func() { n.awaitBatch(b, future, rejected) }
}

// awaitBatch waits until the entry of b is executed, and stores the outcome in b.
func (n *Node) awaitBatch(b *batch, future raft.ApplyFuture, rejected <-chan struct{}) {
	err := n.awaitEntry(future, rejected)
	n.transferWatchdog.recordProposalResult(err, time.Now())
	if err != nil {
		b.err = translateRaftError(err)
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
		b.stages.write = n.storage.writeOf(result.Times.Index)
	}
}

// awaitEntry waits until the entry of future is applied. It returns early if rejected is closed or
// raft has stopped.
func (n *Node) awaitEntry(future raft.Future, rejected <-chan struct{}) error {
	select {
	case err := <-n.life.futureResultChan(future):
		return err
	case <-rejected:
		return errLocalWriteFailed(n.storage.disk)
	case <-n.life.raftDown.Done():
		return n.life.raftDown.Err()
	}
}

// translateRaftError maps a raft error to a metasrv error that distinguishes a definite failure
// from an unknown outcome.
func translateRaftError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return metasrv.ErrNotLeader.With("%v", err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return metasrv.ErrOverloaded.With("raft accepts no more entries at the moment: %v", err)
	case errors.Is(err, metasrv.ErrDiskFull): // a definite failure: the entry was never logged or replicated
		return err
	}
	// The outcome is unknown for all other errors, such as ErrLeadershipLost or ErrRaftShutdown,
	// because a majority may have stored the entry.
	return metasrv.ErrOutcomeUnknown.With("%v", err)
}

// errLocalWriteFailed returns the error for an entry that didn't fit on the local disk but may be
// replicated. It must not wrap ErrDiskFull, because callers treat that error as a definite failure.
func errLocalWriteFailed(space *disk.Space) error {
	return errors.New("other members may have written the request, but this metasrv leader has not: " + space.FullError().Error())
}
