package replicated

import (
	"cmp"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/internal/writeids"
	"github.com/metasrv/metasrv/client/datanode/shared"
	"github.com/metasrv/metasrv/internal/objectlog"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
)

// idleExpiry is how long a region is idle before it lets its write ids expire.
const idleExpiry = writeids.Lifetime + 2*time.Second

// sharedRegion is a state machine on an object log, in one epoch. A write is applied only after the
// log has it, so reads rarely wait for a request to the store.
type sharedRegion struct {
	engine *objectEngine
	info   shared.RegionInfo
	log    *objectlog.Log
	// opening ends when the node gives the region up. storing is the result of storeContext.
	opening, storing context.Context
	release          context.CancelFunc
	queue            writeQueue
	// queued wakes commitWrites, and due wakes takeCheckpoints.
	queued, due chan struct{}
	// turn is held from an append until it is applied, and during a snapshot.
	turn chan struct{}
	work sync.WaitGroup
	// checkpointing is held during a checkpoint.
	checkpointing *semaphore.Weighted
	// movingUntil postpones regular checkpoints. It is nil until the first PrepareMove.
	movingUntil atomic.Pointer[time.Time]
	// checkpointSeq and checkpointVersion are the last entry and the data version of the last
	// checkpoint.
	checkpointSeq, checkpointVersion atomic.Uint64
	// storedSeq is the last entry that the log is known to have.
	storedSeq atomic.Uint64

	// The turn guards the fields up to mu. unreplayed is the last batch that an opening has read.
	unreplayed *datanodepb.AppendRequest
	// unrecorded has the outcomes that the next batch records, or nil. If unconfirmed is true, no
	// client may learn them before, and held has their writes.
	unrecorded  *datanodepb.Outcomes
	unconfirmed bool
	held        []*queuedWrite
	// unlinking is true while batches must bypass the node log.
	unlinking bool

	// mu guards the state. Changes also need the turn, and lock the queries first.
	queries  queryGate
	mu       sync.RWMutex
	machine  memoryMachine
	progress progress
	// failure is set once the state may differ from the log.
	failure error
	// recorded is not nil while the state has a write that follows an unrecorded refusal. Another
	// owner might apply both, with other results. The next batch closes it.
	recorded chan struct{}
}

// Size returns the bytes that the next owner would read.
func (r *sharedRegion) Size() uint64 { return uint64(r.log.Bytes()) }

// LogSequence returns the number of entries that the next owner must find.
func (r *sharedRegion) LogSequence() uint64 { return r.storedSeq.Load() }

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
	_, err := awaitWrite(ctx, request, func(w *queuedWrite) error {
		r.queue.add(w)
		signal(r.queued)
		return nil
	})
	if err != nil {
		r.queue.endCanceled()
		return nil, err
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.progress.resultOf(request.GetWriteId(), r.info.Region)
}

// commitWrites appends the waiting writes in groups, until ctx is done.
func (r *sharedRegion) commitWrites(ctx context.Context) {
	idle := time.NewTicker(idleExpiry)
	record := time.NewTimer(recordDelay)
	defer idle.Stop()
	defer record.Stop()
	for {
		var task func() error
		select {
		case <-ctx.Done():
			return
		case <-r.queued:
			task = r.commitGroup
			idle.Reset(idleExpiry)
		case <-record.C:
			task = r.recordIdleOutcomes
		case <-idle.C:
			task = r.commitEmptyEntry
		}
		_ = r.withTurn(ctx, func() error { // the writes get the error, and the other tasks are repeated
			err := task()
			if r.unrecorded != nil && !r.engine.build.versions.IsDeclared() {
				record.Reset(recordDelay)
			}
			return err
		})
	}
}

func (r *sharedRegion) recordIdleOutcomes() error {
	if err := r.info.CheckLease(); err != nil {
		return err
	}
	return r.recordOutcomes(r.storing)
}

// commitGroup commits the waiting writes. If one is refused, they are held until the next batch has
// recorded that.
func (r *sharedRegion) commitGroup() error {
	if waiting := r.queue.bytes(); waiting > 0 && waiting < batchBytes {
		defer r.log.AwaitSegment(r.opening)() // later writes join the group meanwhile
	}
	group, now := r.queue.take(func(*queuedWrite) bool { return true }), time.Now()
	if len(group) > 0 {
		signal(r.queued) // a group has a limit, so writes may be left
	}
	version := r.dataVersionToLog()
	group, early := splitByVersion(refuseLate(group, now), version)
	for _, w := range early {
		w.finish(nil, w.versionError(r.info.Region, version))
	}
	if len(group) == 0 && len(r.held) == 0 {
		return nil
	}
	err := r.commit(newEntries(r.progress.ids, group, now))
	ended := r.held
	r.held = nil
	if err == nil && r.unconfirmed {
		r.held = group
	} else {
		ended = append(ended, group...)
	}
	for _, w := range ended {
		w.finish(nil, err)
	}
	return err
}

// commitEmptyEntry advances the clock and the data version of the log, which otherwise only writes
// do.
func (r *sharedRegion) commitEmptyEntry() error {
	if r.progress.ids.Bytes() <= maxIdleIDBytes && !r.needsVersionEntry() {
		return nil
	}
	return r.commit([]*datanodepb.Entry{r.emptyEntry()})
}

// commit is store under a lease.
func (r *sharedRegion) commit(entries []*datanodepb.Entry) error {
	// The log is safe without a lease, but the next owner would have to race for its fence.
	if err := r.info.CheckLease(); err != nil {
		return err
	}
	return r.store(r.storing, entries)
}

// store stores entries and the outcomes of the previous batch as one object, and applies the
// entries. The caller has the turn.
func (r *sharedRegion) store(ctx context.Context, entries []*datanodepb.Entry) error {
	build := &r.engine.build
	version := r.dataVersionToLog()
	if err := build.checkCanLog(r.info.Region, version); err != nil {
		return err
	}
	for _, e := range entries {
		e.Epoch = r.info.Epoch
		build.stamp(e, version)
	}
	batch := &datanodepb.AppendRequest{Entries: entries, Outcomes: r.unrecorded, Build: build.name}
	data, err := proto.Marshal(batch)
	if err != nil {
		return err
	}
	began := time.Now()
	appendBatch := r.log.Append
	if r.unlinking {
		appendBatch = r.log.AppendAndUnlink
	}
	if err := appendBatch(ctx, data); err != nil {
		return r.resign(err)
	}
	r.engine.metrics.observeSync(len(data), time.Since(began))
	if err := r.apply(batch, nil); err != nil {
		return r.resign(err)
	}
	r.storedSeq.Store(r.progress.applied.Seq)
	r.signalIfDue()
	return nil
}

// awaitRecorded returns once no other owner can change what a read has seen. recorded is the result
// of its readNow.
func (r *sharedRegion) awaitRecorded(ctx context.Context, recorded <-chan struct{}) error {
	if recorded == nil {
		return nil
	}
	select {
	case <-recorded:
		return nil
	case <-r.opening.Done():
		return metasrv.ErrNotReady.With("the datanode has given region %s up during the read", r.info.Region)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// readNow runs a method of the machine that doesn't change it.
func (r *sharedRegion) readNow(method string, call func() error) (recorded <-chan struct{}, err error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if r.failure != nil {
		return nil, r.resign(r.failure)
	}
	return r.recorded, guard(r.machine.logger, r.info.Region, method, func() error { return refusalOf(call(), r.resign) })
}

func (r *sharedRegion) query(ctx context.Context, request *datanodepb.ReadRequest) (value []byte, err error) {
	var recorded <-chan struct{}
	interrupted := r.queries.run(ctx, request, func(ctx context.Context) {
		recorded, err = r.readNow("Query", func() (err error) {
			value, err = r.machine.query(ctx, string(request.GetKey()), request.GetQuery())
			if ctx.Err() != nil {
				return nil // an interrupted query doesn't fail the region
			}
			return err
		})
	})
	if interrupted != nil {
		return nil, interrupted
	}
	return value, cmp.Or(r.awaitRecorded(ctx, recorded), err)
}

func (r *sharedRegion) scan(ctx context.Context, start, end string, yield func(string, []byte) bool) error {
	scanner, ok := r.machine.StateMachine.(Scanner)
	if !ok {
		return errNoScanner
	}
	recorded, err := r.readNow("Scan", func() error { return scanner.Scan(start, end, yield) })
	return cmp.Or(r.awaitRecorded(ctx, recorded), err)
}
