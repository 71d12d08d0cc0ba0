package store

import (
	"context"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

const (
	// maxResultMemory and maxTotalResultMemory limit the bytes of results buffered in memory, per
	// query and per store.
	maxResultMemory      = 2 << 20
	maxTotalResultMemory = 64 << 20
	defaultSpoolBytes    = 1 << 30
	// Results spilled to disk may use at most 1/spillFreeSpaceDivisor of the free space.
	spillFreeSpaceDivisor = 4
)

// resultBuffer queues row batches between a query and its consumer, in memory first and then in a
// temporary file. It lets a query finish quickly even if the consumer is slow.
type resultBuffer struct {
	store *Store
	// ready signals that there are rows to take. spaceFreed signals that there is space for more
	// rows.
	ready, spaceFreed chan struct{}

	mu      sync.Mutex
	batches []*tsdbpb.RowBatch
	bytes   int // total size of batches
	spool   spool
	// ended is true once the query has finished. err is its error, or nil if the result is
	// complete.
	ended bool
	err   error
}

func newResultBuffer(s *Store) *resultBuffer {
	return &resultBuffer{store: s, ready: make(chan struct{}, 1), spaceFreed: make(chan struct{}, 1), spool: spool{used: &s.spooledBytes, limit: s.maxSpoolBytes}}
}

// add appends rows to the buffer. It returns false if they don't fit.
func (a *resultBuffer) add(b *tsdbpb.RowBatch) (bool, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	defer notify(a.ready)
	size := proto.Size(b)
	if a.spool.isEmpty() && a.bytes+size <= maxResultMemory && a.store.bufferedBytes.Load()+int64(size) <= maxTotalResultMemory {
		a.appendInMemory(b, size)
		return true, nil
	}
	data, err := proto.Marshal(b)
	if err != nil {
		return false, err
	}
	if a.spool.add(a.store.folder, data) {
		return true, nil
	}
	if len(a.batches) > 0 || !a.spool.isEmpty() {
		return false, nil
	}
	// Exceed the limits if the buffer is empty, because otherwise an oversized batch could never be
	// delivered.
	a.appendInMemory(b, size)
	return true, nil
}

// appendInMemory appends b to the in-memory queue. The caller must hold a.mu.
func (a *resultBuffer) appendInMemory(b *tsdbpb.RowBatch, size int) {
	a.batches = append(a.batches, b)
	a.addMemoryUsage(size)
}

// addMemoryUsage adds bytes, which may be negative, to the buffer's and the store's memory usage.
// The caller must hold a.mu.
func (a *resultBuffer) addMemoryUsage(bytes int) {
	a.bytes += bytes
	a.store.bufferedBytes.Add(int64(bytes))
}

// finish marks the query as finished with the result err, and wakes the consumer.
func (a *resultBuffer) finish(err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended, a.err = true, err
	notify(a.ready)
}

// nextBatch blocks until it can return the next batch or the query's error. It returns nil, nil at
// the end of the result.
func (a *resultBuffer) nextBatch(ctx context.Context) (*tsdbpb.RowBatch, error) {
	for {
		if b, ended, err := a.tryNextBatch(); b != nil || ended {
			notify(a.spaceFreed)
			return b, err
		}
		select {
		case <-a.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// tryNextBatch returns the next batch without blocking, or nil if none is buffered. ended is true
// if no more will come.
func (a *resultBuffer) tryNextBatch() (b *tsdbpb.RowBatch, ended bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.err != nil:
		return nil, true, a.err
	case len(a.batches) > 0:
		b := a.batches[0]
		a.batches[0], a.batches = nil, a.batches[1:]
		a.addMemoryUsage(-proto.Size(b))
		return b, false, nil
	case a.spool.isEmpty():
		return nil, a.ended, nil
	}
	b = &tsdbpb.RowBatch{}
	data, err := a.spool.pop()
	if err == nil {
		err = proto.Unmarshal(data, b)
	}
	if err != nil {
		return nil, true, fmt.Errorf("read a query result from its temporary file: %w", err)
	}
	return b, false, nil
}

// close discards the unread batches and frees their memory and disk space.
func (a *resultBuffer) close() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.addMemoryUsage(-a.bytes)
	return a.spool.close()
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// spool is a queue of records in a temporary file.
type spool struct {
	file *os.File
	// sizes lists the lengths of the unread records, which occupy the file from readOffset to
	// writeOffset.
	sizes                   []int
	readOffset, writeOffset int64
	// used is the store-wide total of spooled bytes, which must not exceed limit.
	used  *atomic.Int64
	limit int64
}

func (s *spool) isEmpty() bool { return len(s.sizes) == 0 }

// add appends a record. It returns false if the spools have reached their limit or the disk accepts
// no writes.
func (s *spool) add(d *folder, record []byte) bool {
	size := int64(len(record))
	if s.file == nil && !s.open(d) {
		return false
	}
	if s.used.Add(size) > s.limit {
		s.used.Add(-size)
		return false
	}
	if _, err := s.file.WriteAt(record, s.writeOffset); err != nil {
		s.used.Add(-size)
		return false
	}
	s.sizes, s.writeOffset = append(s.sizes, len(record)), s.writeOffset+size
	return true
}

// open creates a temporary file and unlinks it immediately, so that a crash leaves nothing behind.
// It reports success.
func (s *spool) open(d *folder) bool {
	s.limit = min(s.limit, int64(d.DiskUsage().Free/spillFreeSpaceDivisor))
	file, err := os.CreateTemp(d.Path(), "region-answer-*"+tempSuffix)
	if err != nil {
		return false
	}
	if err := os.Remove(file.Name()); err != nil {
		_ = file.Close()
		return false
	}
	s.file = file
	return true
}

// pop removes and returns the oldest record. It truncates the file when the queue becomes empty.
func (s *spool) pop() ([]byte, error) {
	record := make([]byte, s.sizes[0])
	if _, err := s.file.ReadAt(record, s.readOffset); err != nil {
		return nil, err
	}
	s.readOffset, s.sizes = s.readOffset+int64(len(record)), s.sizes[1:]
	if len(s.sizes) > 0 {
		return record, nil
	}
	s.used.Add(-s.writeOffset)
	s.readOffset, s.writeOffset, s.sizes = 0, 0, nil
	return record, s.file.Truncate(0)
}

func (s *spool) close() error {
	if s.file == nil {
		return nil
	}
	s.used.Add(-s.writeOffset)
	return s.file.Close()
}
