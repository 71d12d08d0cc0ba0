package leader

import (
	"time"

	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// minPipelineRoundTrip is the shortest round trip that is worth pipelining. Below it, smaller
	// batches cost more processor time than they save in latency.
	minPipelineRoundTrip = 2 * time.Millisecond
	// A region begins batchesPerRoundTrip batches in a round trip, at least minBatchInterval apart.
	batchesPerRoundTrip = 16
	minBatchInterval    = 500 * time.Microsecond
	// maxBatchesInFlight limits the batches to one follower. Further writes wait.
	maxBatchesInFlight = 2 * batchesPerRoundTrip
)

// pipeline is the state of the pipelined requests to one follower.
type pipeline struct {
	// open is true while the follower gets batches in place of exclusive requests.
	open bool
	// aborted is true if a batch has failed since the pipeline was opened.
	aborted bool
	// sent is the last entry of the last batch.
	sent     uint64
	inFlight int
	// roundTrip is from SetRoundTrip.
	roundTrip time.Duration
}

// Batch is a pipelined request. It has the entries that follow entry After, up to Last.
type Batch struct {
	After, Last uint64
	// Progress has a route that only the follower's known process accepts.
	Progress Progress

	// probes and verifies are the follower's probesSent and verifies when the batch began.
	probes   uint64
	verifies bool
}

// SetRoundTrip sets the time that a request to f takes at best. Without it, f gets no batches.
func (f *Follower) SetRoundTrip(roundTrip time.Duration) {
	f.pipeline.roundTrip = roundTrip
	if roundTrip < minPipelineRoundTrip {
		f.pipeline.open = false
	}
}

// IsPipelined reports whether f needs BeginBatch in place of BeginSend.
func (f *Follower) IsPipelined() bool { return f.pipeline.open }

// openPipeline lets batches follow the Ack of an exclusive request, if f qualifies for them.
func (f *Follower) openPipeline(ack *datanodepb.Ack) {
	accepts := ack.GetAcceptsPipelining() && ack.GetIncarnation() != 0
	current := f.inSync() && f.keepsUp && f.hasSchema()
	if !accepts || !current || f.pipeline.roundTrip < minPipelineRoundTrip {
		return
	}
	f.pipeline.open = true
	f.pipeline.aborted = false
	f.pipeline.sent = f.match.Seq
	f.l.out.Send = append(f.l.out.Send, f)
}

// hasRoom reports whether f can take another batch at once.
func (f *Follower) hasRoom() bool { return f.pipeline.open && f.pipeline.inFlight < maxBatchesInFlight }

// BeginBatch returns the next pipelined request, or nil. Leader.ReceiveBatch must follow. A probe
// waits for new entries or an empty pipeline, so that probes don't fill the pipeline.
func (f *Follower) BeginBatch(now Now) *Batch {
	p := &f.pipeline
	probeIsDue := f.probesSent < f.probesWanted && p.inFlight == 0
	if !f.hasRoom() || p.sent >= f.l.last && !probeIsDue {
		return nil
	}
	f.probesSent = f.probesWanted
	f.verifies = f.l.verified && now.Lease.Valid
	b := &Batch{After: p.sent, Last: max(p.sent, f.l.last), Progress: f.Progress(), probes: f.probesSent, verifies: f.verifies}
	b.Progress.Route.FollowerIncarnation = f.incarnation
	p.sent = b.Last
	p.inFlight++
	return b
}

// ReceiveBatch ends the pipelined request b. Responses may arrive in any order.
//
// A failure only aborts the pipeline. Once it has drained, an exclusive request finds the cause.
func (l *Leader) ReceiveBatch(f *Follower, b *Batch, r Response, now Now) {
	f.pipeline.inFlight--
	err := l.checkResponse(f, r)
	switch {
	case f.pipeline.aborted:
	case err != nil, r.Ack.GetLogSequence() < b.Last, r.Ack.GetIncarnation() != f.incarnation:
		f.abortPipeline()
	default:
		f.acknowledgeBatch(b, r.Ack, now.Time)
	}
	l.out.Send = append(l.out.Send, f)
	l.notifyUnlessEnded(now)
}

func (f *Follower) abortPipeline() {
	f.pipeline.open = false
	f.pipeline.aborted = true
	f.probesSent = f.probesAnswered
	f.forgetMatch()
	f.l.out.Aborted = append(f.l.out.Aborted, f)
}

// acknowledgeBatch records an Ack of the process that has sent the previous Ack. It counts only
// for b: the follower may have stored the entries of later batches, but not yet their outcomes.
func (f *Follower) acknowledgeBatch(b *Batch, ack *datanodepb.Ack, at time.Time) {
	if b.Last > f.match.Seq {
		f.match = Position{ack.GetLogEpoch(), b.Last}
		f.noteProgress()
		f.transferredAt = at // the later batches have queued behind this one
	}
	f.probesAnswered = max(f.probesAnswered, b.probes)
	f.verified = b.verifies
	f.noteContact(at)
}

// BatchInterval returns how long after a write the next one should begin, if the first is still in
// flight. It returns 0 if no follower is pipelined.
func (l *Leader) BatchInterval() time.Duration {
	var interval time.Duration
	for _, f := range l.followers {
		if f.pipeline.open {
			interval = max(interval, minBatchInterval, f.pipeline.roundTrip/batchesPerRoundTrip)
		}
	}
	return interval
}
