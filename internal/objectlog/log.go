// Package objectlog keeps the write-ahead log and the checkpoints of one region in a shared store.
// Conditional creations fence earlier writers, so its safety depends on no clock and no lease.
// It doesn't interpret batches or snapshots. DESIGN.md has the rules and their reasons.
package objectlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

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
}

// Log is an opening of a log. It has no resources to release. Calls of Append and Snapshot must not
// overlap. The other methods may run beside them.
type Log struct {
	objects
	minLogBytes int64
	partBytes   int
	// self is in each log object of this opening.
	self author

	mu sync.Mutex
	// end is the number of the last log object that is known to be stored.
	end uint64
	// failure is the error of the first Append that has failed.
	failure error
	// The last snapshot has snapshotBytes. The log objects after it have logBytes.
	snapshotBytes, logBytes, logObjects int64
	// checkpoint is the position of the latest checkpoint that is known to be durable.
	checkpoint uint64
}

func newLog(cfg Config, epoch uint64) *Log {
	return &Log{
		objects:     objects{shared.WithRetries(cfg.Store), cfg.Prefix},
		minLogBytes: cmp.Or(cfg.MinLogBytes, defaultMinLogBytes), partBytes: cmp.Or(cfg.PartBytes, defaultPartBytes),
		self: newAuthor(epoch),
	}
}

// Append stores a batch, which must not be empty. If it returns nil, every later opening has the
// batch. After an error the batch may still take effect, and all later calls fail.
func (l *Log) Append(ctx context.Context, batch []byte) error {
	if len(batch) == 0 {
		return errors.New("a batch must not be empty") // it would look like a fence
	}
	l.mu.Lock()
	position, failure := l.end+1, l.failure
	l.mu.Unlock()
	if failure != nil {
		return failure
	}
	if err := l.claim(ctx, logName(position), object{l.self, batch}); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failure = fmt.Errorf("append %s%s: %w", l.prefix, logName(position), err)
		return l.failure
	}
	l.advance(len(batch))
	return nil
}

// advance counts the next log object.
func (l *Log) advance(payloadBytes int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end++
	l.logObjects++
	l.logBytes += int64(payloadBytes)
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
	return l.snapshotBytes + l.logBytes
}
