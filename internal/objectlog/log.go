// Package objectlog keeps the write-ahead log and the checkpoints of one region in a shared store.
// Conditional creations fence earlier writers, so its safety depends on no clock and no lease.
// The regions of a process can share the objects of a node log, which costs fewer requests. The
// package doesn't interpret batches or snapshots. DESIGN.md has the rules and their reasons.
package objectlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/metasrv/metasrv/client/datanode/shared"
)

var (
	// ErrFenced means that another writer has opened the log.
	ErrFenced = errors.New("another writer has opened the log")
	// ErrDamaged means that an object is missing, or has a wrong checksum.
	ErrDamaged = errors.New("the log is damaged")
	// ErrNoCheckpoint means that the log was never created, or that its objects were deleted.
	ErrNoCheckpoint = errors.New("the store has no checkpoint of the region")
)

const (
	defaultMinLogBytes = 4 << 20
	defaultPartBytes   = 4 << 20
	// requestCost is the time of a request during a replay, expressed in bytes.
	requestCost = 64 << 10
)

// Config says where a log is.
type Config struct {
	// Store needs no retries of its own.
	Store shared.Store
	// Prefix begins the keys of the log's objects, and ends with a slash.
	Prefix string
	// MinLogBytes is how much the log grows between checkpoints, at least. Each object counts as
	// 64 KiB more than its size. The default is 4 MiB.
	MinLogBytes int64
	// PartBytes is the size of the objects of a checkpoint. The default is 4 MiB.
	PartBytes int
	// Node gives access to node logs. Without it, a log that links to one can't be opened.
	Node *Node
	// CheckLease is called before the Node flushes the log in the background. After an error it
	// doesn't, because the table may be purged. It may be nil.
	CheckLease func() error
}

// Log is an opening of a log. Checkpoint, Collect, CheckpointDue, Bytes, AwaitLastRecord and Close
// may run at any time. Calls of the other methods must not overlap.
type Log struct {
	objects
	minLogBytes int64
	partBytes   int
	node        *Node
	checkLease  func() error
	// self is in each log object of this opening.
	self author
	// lifetime ends with Close.
	lifetime context.Context
	cancel   context.CancelFunc
	// endReservation ends the reservation of the last AwaitSegment. It may be called repeatedly.
	endReservation func()

	// appending is held during an append or a flush. It guards the fields up to mu.
	appending *semaphore.Weighted
	// failure is the error of the first append or flush that has failed.
	failure error
	// unflushed has the batches that are only in a node log.
	unflushed [][]byte
	// quiet is true while batches are too rare to pay for a link. appendedAt has the times of the
	// last two.
	quiet      bool
	appendedAt [2]time.Time

	mu sync.Mutex
	// link is the node log to which the last object links, or nil. Changes also need appending.
	link *nodeLog
	// lastSegment has got the last record, or is nil.
	lastSegment *segment
	// end is the number of the last log object that is known to be stored.
	end uint64
	// The last snapshot has snapshotBytes. The log objects after it have logBytes.
	snapshotBytes, logBytes, logObjects, unflushedBytes int64
	// checkpoint is the position of the latest checkpoint that is known to be durable.
	checkpoint uint64
}

func newLog(cfg Config, epoch uint64) *Log {
	l := &Log{
		objects:     objects{shared.WithRetries(cfg.Store), cfg.Prefix},
		minLogBytes: cmp.Or(cfg.MinLogBytes, defaultMinLogBytes), partBytes: cmp.Or(cfg.PartBytes, defaultPartBytes),
		node: cfg.Node, checkLease: cfg.CheckLease, self: newAuthor(epoch), appending: semaphore.NewWeighted(1), endReservation: func() {},
	}
	l.lifetime, l.cancel = context.WithCancel(context.Background())
	return l
}

// Close ends the flushes in the background. It stores nothing: see Unlink.
func (l *Log) Close() { l.cancel() }

// AwaitLastRecord waits until no record of a cancelled Append is on its way to the store, or until
// ctx is done. A purge would miss such a record.
func (l *Log) AwaitLastRecord(ctx context.Context) {
	l.mu.Lock()
	last := l.lastSegment
	l.mu.Unlock()
	if last != nil {
		_ = last.await(ctx) // any outcome ends the wait
	}
}

// Append stores a batch, which must not be empty, and may keep it. If it returns nil, every later
// opening has the batch. After an error the batch may still take effect, and all later calls fail.
func (l *Log) Append(ctx context.Context, batch []byte) error {
	if !l.node.isBatching() || len(batch) == 0 {
		return l.AppendAndUnlink(ctx, batch)
	}
	return l.exclusively(ctx, func() error { return l.appendBatched(ctx, batch) })
}

// AppendAndUnlink is like Append and Unlink, but needs one request, and waits for no segment.
func (l *Log) AppendAndUnlink(ctx context.Context, batch []byte) error {
	if len(batch) == 0 {
		return errors.New("a batch must not be empty") // it would look like a fence
	}
	return l.exclusively(ctx, func() error {
		if l.link != nil {
			return l.flush(ctx, append(l.unflushed, batch), false)
		}
		return l.appendObject(ctx, object{author: l.self, payload: batch})
	})
}

// MarkEnd is like Unlink, but always appends an object. If the log has lost its last objects, a
// replay then notices the gap. The next checkpoint replaces all earlier ones.
func (l *Log) MarkEnd(ctx context.Context) error {
	return l.exclusively(ctx, func() error {
		if l.link != nil {
			return l.flush(ctx, l.unflushed, false)
		}
		return l.appendObject(ctx, object{author: l.self})
	})
}

// exclusively calls change alone, unless an earlier change has failed.
func (l *Log) exclusively(ctx context.Context, change func() error) error {
	if err := l.appending.Acquire(ctx, 1); err != nil {
		return err
	}
	defer l.appending.Release(1)
	if l.failure == nil {
		l.failure = change()
	}
	return l.failure
}

// appendObject creates the next object of the region's own log.
func (l *Log) appendObject(ctx context.Context, o object) error {
	name := logName(l.end + 1)
	if err := l.claim(ctx, name, o); err != nil {
		return fmt.Errorf("append %s%s: %w", l.prefix, name, err)
	}
	l.advance(len(o.payload))
	return nil
}

// advance counts the next log object.
func (l *Log) advance(payloadBytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end++
	l.logObjects++
	l.logBytes += int64(payloadBytes)
	l.unflushedBytes = 0
}

// CheckpointDue reports whether the log since the last Snapshot costs more to replay than a
// checkpoint costs to load.
func (l *Log) CheckpointDue() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.logBytes+l.logObjects*requestCost > max(l.minLogBytes, l.snapshotBytes)
}

// Bytes returns the size of the last snapshot, and of the batches after it.
func (l *Log) Bytes() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.snapshotBytes + l.logBytes + l.unflushedBytes
}
