package replicated

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

const (
	// snapshotBudget limits the memory of the snapshots that a node uploads at a time. A snapshot
	// counts as at least minSnapshotWeight, and as at most half of the budget.
	snapshotBudget, minSnapshotWeight = 256 << 20, 4 << 20
	// idleExpiry is how long a region is idle before it lets its write ids expire.
	idleExpiry = writeids.Lifetime + 2*time.Second
)

// sharedRegion is a state machine on an object log, in one epoch. A write is applied only after the
// log has it, so reads wait for no request to the store.
type sharedRegion struct {
	engine *objectEngine
	info   shared.RegionInfo
	log    *objectlog.Log
	queue  writeQueue
	// queued wakes commitWrites, and due wakes takeCheckpoints.
	queued, due chan struct{}
	// turn is held from an append until it is applied, and during a snapshot.
	turn chan struct{}
	work sync.WaitGroup

	// mu guards the state. Changes also need the turn.
	mu       sync.RWMutex
	machine  memoryMachine
	progress progress
	// failure is set once the state may differ from the log.
	failure error
}

// Size returns the bytes that the next owner would read.
func (r *sharedRegion) Size() uint64 { return uint64(r.log.Bytes()) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (r *sharedRegion) signalIfDue() {
	if r.log.CheckpointDue() {
		signal(r.due)
	}
}

func (r *sharedRegion) withTurn(ctx context.Context, f func() error) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case r.turn <- struct{}{}:
	}
	defer func() { <-r.turn }()
	if r.failure != nil {
		return r.failure
	}
	return f()
}

// resign gives the region up, and returns an error for requests, which clients retry.
func (r *sharedRegion) resign(cause error) error {
	r.info.Resign(cause)
	return metasrv.ErrNotReady.With("the datanode gives region %s up: %s", r.info.Region, strings.ToValidUTF8(cause.Error(), "?"))
}

func (r *sharedRegion) write(ctx context.Context, request *datanodepb.WriteRequest) ([]byte, error) {
	w := &queuedWrite{request, make(chan error, 1)}
	r.queue.add(w)
	signal(r.queued)
	select {
	case <-ctx.Done():
		r.queue.take(func(other *queuedWrite) bool { return other == w })
		return nil, ctx.Err()
	case err := <-w.done:
		if err != nil {
			return nil, err
		}
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.progress.resultOf(request.GetWriteId(), r.info.Region)
}

// commitWrites appends the waiting writes in groups, until ctx is done.
func (r *sharedRegion) commitWrites(ctx context.Context) {
	idle := time.NewTicker(idleExpiry)
	defer idle.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.queued:
			_ = r.withTurn(ctx, func() error { return r.commitGroup(ctx) }) // the writes get the error
			idle.Reset(idleExpiry)
		case <-idle.C:
			_ = r.withTurn(ctx, func() error { return r.expireWriteIDs(ctx) }) // it is repeated
		}
	}
}

func (r *sharedRegion) commitGroup(ctx context.Context) error {
	group, now := r.queue.take(func(*queuedWrite) bool { return true }), time.Now()
	if len(group) > 0 {
		signal(r.queued) // a group has a limit, so writes may be left
	}
	if group = refuseLate(group, now); len(group) == 0 {
		return nil
	}
	entries := make([]*datanodepb.Entry, len(group))
	for i, w := range group {
		entries[i] = &datanodepb.Entry{Epoch: r.info.Epoch, Key: w.GetKey(), Value: w.GetValue(), WriteId: w.GetWriteId(), TimeMs: now.UnixMilli()}
	}
	err := r.commit(ctx, entries)
	for _, w := range group {
		w.done <- err
	}
	return err
}

// expireWriteIDs advances the clock of the log, which otherwise only writes do.
func (r *sharedRegion) expireWriteIDs(ctx context.Context) error {
	if r.progress.ids.Bytes() <= maxIdleIDBytes {
		return nil
	}
	return r.commit(ctx, []*datanodepb.Entry{{Epoch: r.info.Epoch, Schema: r.progress.schema, TimeMs: time.Now().UnixMilli()}})
}

// commit stores entries as one object, and applies them. The caller has the turn.
func (r *sharedRegion) commit(ctx context.Context, entries []*datanodepb.Entry) error {
	// The log is safe without a lease, but the next owner would have to race for its fence.
	if err := r.info.CheckLease(); err != nil {
		return err
	}
	batch, err := proto.Marshal(&datanodepb.AppendRequest{Entries: entries})
	if err != nil {
		return err
	}
	began := time.Now()
	if err := r.log.Append(ctx, batch); err != nil {
		return r.resign(err)
	}
	r.engine.metrics.observeSync(len(batch), time.Since(began))
	if err := r.apply(entries); err != nil {
		return r.resign(err)
	}
	r.signalIfDue()
	return nil
}

func (r *sharedRegion) apply(entries []*datanodepb.Entry) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.engine.metrics.appliedEntries.Add(float64(len(entries)))
	r.failure = r.progress.apply(entries, r.machine.apply)
	return r.failure
}

// read runs a method of the machine that doesn't change it.
func (r *sharedRegion) read(method string, call func() error) error {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.failure != nil {
		return r.resign(r.failure)
	}
	return guard(r.machine.logger, r.info.Region, method, func() error { return refusalOf(call(), r.resign) })
}

func (r *sharedRegion) query(request *datanodepb.ReadRequest) (value []byte, err error) {
	err = r.read("Query", func() error {
		result, err := r.machine.Query(string(request.GetKey()), request.GetQuery())
		value = bytes.Clone(result)
		return err
	})
	return value, err
}

func (r *sharedRegion) scan(start, end string, yield func(string, []byte) bool) error {
	scanner, ok := r.machine.StateMachine.(Scanner)
	if !ok {
		return errNoScanner
	}
	return r.read("Scan", func() error { return scanner.Scan(start, end, yield) })
}

// takeCheckpoints stores the checkpoints that are due, until ctx is done.
func (r *sharedRegion) takeCheckpoints(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.due:
		}
		// The signal may be older than the last snapshot. Without a lease, the table may be purged.
		if !r.log.CheckpointDue() || r.info.CheckLease() != nil {
			continue
		}
		err := r.checkpoint(ctx)
		if err == nil {
			err = r.log.Collect(ctx)
		}
		if errors.Is(err, ErrEngineFailed) {
			r.info.Resign(err)
		} else if err != nil && ctx.Err() == nil {
			r.machine.logger.Error("a checkpoint or its collection has failed, so the log keeps growing", "error", err)
		}
	}
}

// checkpoint stops writes only while it copies the state to memory.
func (r *sharedRegion) checkpoint(ctx context.Context) error {
	weight := min(max(r.log.Bytes(), minSnapshotWeight), snapshotBudget/2)
	if err := r.engine.snapshotMemory.Acquire(ctx, weight); err != nil {
		return err
	}
	defer r.engine.snapshotMemory.Release(weight)
	var snapshot *objectlog.Snapshot
	err := r.withTurn(ctx, func() (err error) {
		snapshot, err = r.log.Snapshot(func(w io.Writer) error { return encodeSnapshot(w, r.progress.freeze().header(), r.machine.writeTo) })
		return err
	})
	if err != nil {
		return err
	}
	return r.log.Checkpoint(ctx, snapshot)
}
