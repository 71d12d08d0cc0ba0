package raftfsm

import (
	"context"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/internal/sleep"
	"github.com/metasrv/metasrv/raftfsm/internal/mesh"
)

// Limits for the entries that are proposed, but not yet applied. No further entry is proposed while
// either is reached.
const (
	maxEntriesInFlight = 2 * mesh.PipelineDepth
	maxBytesInFlight   = 1 << 20
)

// submitFunc proposes a batch. The returned function waits for the outcome, and stores it in the
// batch.
type submitFunc func(*batch) (await func())

// entryPipeline decides when the proposer submits its next batch. Only the goroutine of
// proposer.run uses it.
type entryPipeline struct {
	// roundTrip returns the network's round trip to a majority.
	roundTrip func() time.Duration
	// completed delivers the batches that have overlapped with others.
	completed      chan *batch
	entries, bytes int
	// latency is the commit latency of the last completed entry.
	latency time.Duration
}

// run submits the batches until ctx is done, and then fails those that are still queued. roundTrip
// returns the network's round trip to a majority.
//
// If the network takes most of an entry's time, entries overlap. Otherwise an entry waits for the
// one before it, because a few large entries cost the disks and processors less.
func (p *proposer) run(ctx context.Context, roundTrip func() time.Duration, submit submitFunc) {
	pipeline := &entryPipeline{roundTrip: roundTrip, completed: make(chan *batch, maxEntriesInFlight)}
	for p.awaitCommand(ctx) {
		interval := pipeline.awaitSlot()
		if ctx.Err() != nil {
			break
		}
		b := p.popBatch()
		b.stages.submittedAt = time.Now()
		await := submit(b)
		if interval == 0 {
			b.complete(await)
			pipeline.latency = b.latency
			p.delayBatch(ctx, b.commands, b.latency)
			continue
		}
		pipeline.entries++
		pipeline.bytes += len(b.entry)
		go func() {
			b.complete(await)
			pipeline.completed <- b
		}()
		sleep.For(ctx, interval-time.Since(b.stages.submittedAt))
	}
	for pipeline.entries > 0 {
		pipeline.remove(<-pipeline.completed)
	}
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for b := p.popBatch(); b != nil; b = p.popBatch() {
		b.err = metasrv.ErrNotReady.With("this member is stopping")
		close(b.done)
	}
}

// awaitCommand waits until a command is queued. It returns false when ctx is done.
func (p *proposer) awaitCommand(ctx context.Context) bool {
	for ctx.Err() == nil {
		p.mu.Lock()
		queued := len(p.queue)
		p.mu.Unlock()
		if queued > 0 {
			return true
		}
		select {
		case <-p.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// complete waits for the outcome of b, and passes it to the requests.
func (b *batch) complete(await func()) {
	await()
	b.latency = time.Since(b.stages.submittedAt)
	close(b.done)
}

// awaitSlot waits until another entry may be submitted. It returns the time between that entry and
// the next one, or 0 if they must not overlap.
func (e *entryPipeline) awaitSlot() time.Duration {
	for {
		for len(e.completed) > 0 {
			e.remove(<-e.completed)
		}
		roundTrip := e.roundTrip()
		interval := mesh.AppendInterval(roundTrip, e.latency)
		overlaps := roundTrip >= mesh.MinPipelinedRoundTrip && interval < roundTrip
		switch {
		case overlaps && e.entries < maxEntriesInFlight && e.bytes < maxBytesInFlight:
			return interval
		case e.entries == 0:
			return 0
		}
		e.remove(<-e.completed)
	}
}

func (e *entryPipeline) remove(b *batch) {
	e.entries--
	e.bytes -= len(b.entry)
	e.latency = b.latency
}
