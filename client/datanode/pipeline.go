package datanode

import (
	"context"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/leader"
	"github.com/metasrv/metasrv/client/internal/transfer"
)

// roundTripWindow is how long a fast request counts for the round trip to a node, at least.
const roundTripWindow = 5 * time.Second

// Pipeliner is a Replica that can have several requests to a follower in flight. A distant in-sync
// follower then gets batches, and Node.Write doesn't wait until it has the earlier writes.
//
// As a follower, the replica gets batches in any order. Their routes have a FollowerIncarnation. A
// batch should wait for the earlier ones before Node.Follow, and must fail if a request without
// that field is followed meanwhile.
type Pipeliner interface {
	// SendBatch sends the entries of b, and returns the Ack of the follower's Node.Follow. It must
	// reach the follower even if b has no entries. After a failure, CatchUp takes over.
	//
	// Calls for one follower overlap each other, but no CatchUp. They must end when ctx is done.
	SendBatch(ctx context.Context, b Batch) (*Ack, error)
}

// Batch is a pipelined request to a follower.
type Batch struct {
	Progress
	// The request has the entries that follow entry After, up to Last.
	After, Last uint64
}

// batchSender is a Store that passes batches to its replicas.
type batchSender interface {
	sendBatch(ctx context.Context, b Batch) (*Ack, error)
}

func (s *folderStore[R]) sendBatch(ctx context.Context, b Batch) (ack *Ack, err error) {
	err = s.use(&Route{RegionId: b.Route.GetRegionId()}, func(r *storedReplica[R]) error {
		ack, err = Replica(r.replica).(Pipeliner).SendBatch(ctx, b)
		return err
	})
	return ack, err
}

// BatchInterval returns how long a Pipeliner should collect the writes of a region while earlier
// ones are in flight. It returns 0 if the next Write would wait for the earlier ones anyway.
func (n *Node[R]) BatchInterval(region metasrv.RegionID) time.Duration {
	l := n.manager.region(region).leading.Load()
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.core.BatchInterval()
}

// batchCall is a running call of SendBatch.
type batchCall struct {
	cancel context.CancelFunc
	meter  transfer.Meter
}

// startBatch sends the next batch, if one is due. l.mu is held.
func (f *Follower) startBatch() {
	b := f.core.BeginBatch(f.l.now())
	if b == nil {
		return
	}
	call := &batchCall{}
	call.meter.IgnoresOtherResponses = true
	ctx, cancel := context.WithCancel(transfer.WithMeter(f.ctx, &call.meter))
	call.cancel = cancel
	if f.batches == nil {
		f.batches = map[*batchCall]struct{}{}
	}
	f.batches[call] = struct{}{}
	peer := f.core.Peer()
	table := f.l.table
	f.l.region.m.spawn(func() {
		defer cancel()
		f.sendBatch(ctx, call, b, f.complete(b.Progress, peer, table))
	})
}

func (f *Follower) sendBatch(ctx context.Context, call *batchCall, b *leader.Batch, p Progress) {
	l := f.l
	began := time.Now()
	ack, err := l.region.m.cfg.Store.(batchSender).sendBatch(ctx, Batch{Progress: p, After: b.After, Last: b.Last})
	took := time.Since(began)
	response := f.response(ack, err)
	l.step(func() {
		delete(f.batches, call)
		f.measure(response, took)
		l.core.ReceiveBatch(f.core, b, response, l.now())
	})
}

// cancelBatches ends the batches in flight. l.mu is held.
func (f *Follower) cancelBatches() {
	for call := range f.batches {
		call.cancel()
	}
}

// hasAdvanced reports whether a request to f has advanced through the network. l.mu is held.
func (f *Follower) hasAdvanced() bool {
	advanced := f.meter.Advanced()
	for call := range f.batches {
		if call.meter.Advanced() { // each meter needs its samples
			advanced = true
		}
	}
	return advanced
}

// measure updates the round trip to f with the duration of a request. l.mu is held.
func (f *Follower) measure(r leader.Response, took time.Duration) {
	if f.roundTrip != nil && r.Err == nil {
		f.core.SetRoundTrip(f.roundTrip.add(took, time.Now()))
	}
}

// roundTripFilter is a windowed minimum of the durations of the requests to one node. All regions
// share it, so that a busy node doesn't seem distant. It is safe for concurrent use.
type roundTripFilter struct {
	mu sync.Mutex
	// current is the minimum since beganAt, and previous is the minimum of the window before.
	current, previous time.Duration
	beganAt           time.Time
}

// add takes a sample, and returns the minimum of the last two windows that have samples.
func (r *roundTripFilter) add(sample time.Duration, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.beganAt.IsZero() {
		r.current = sample
	}
	if now.Sub(r.beganAt) >= roundTripWindow {
		r.previous = r.current
		r.current = sample
		r.beganAt = now
	}
	r.current = min(r.current, sample)
	return min(r.current, r.previous)
}

// roundTripTo returns the filter for a node, or nil if the Store sends no batches.
func (m *Manager) roundTripTo(node uint64) *roundTripFilter {
	if !m.pipelines {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.roundTrips[node] == nil {
		m.roundTrips[node] = &roundTripFilter{}
	}
	return m.roundTrips[node]
}
