package sharedlog

import (
	"cmp"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
)

// maxBatchBytes is the size at which a batch takes no more writes.
const maxBatchBytes = 4 << 20

// write has records that are stored atomically. The first waiting write stores a batch for all.
type write struct {
	records []record
	// onStored updates the index for each record. s.mu is held.
	onStored func(i int)
	// done gets the result, or errStoreBatch.
	done chan error
}

var errStoreBatch = errors.New("this write stores the next batch")

type writeOptions struct {
	// roomTimeout is how long records with entries wait until they have room.
	roomTimeout time.Duration
	// onWrite is called right before the records are queued for the disk. It may be nil.
	onWrite func()
	// stage keeps the only record out of the log.
	stage bool
}

// write stores records.
func (l *Log) write(records []record, options writeOptions) error {
	l.s.mu.Lock()
	for i := range records {
		l.s.serial++
		records[i].serial = l.s.serial
	}
	removed := l.removed
	l.s.mu.Unlock()
	if removed {
		return ErrClosed
	}
	for i := range records {
		if err := records[i].encode(); err != nil {
			return err
		}
	}
	if records[0].count > 0 {
		release, err := l.s.reserve(records, options.roomTimeout)
		if err != nil {
			return err
		}
		defer release()
	}
	if options.onWrite != nil {
		options.onWrite()
	}
	return l.s.store(records, func(i int) {
		l.s.appended += int64(records[i].at.size)
		switch {
		case l.removed:
		case options.stage:
			l.staged = &records[i]
			l.staged.data = nil
		default:
			l.add(&records[i])
		}
	})
}

func (s *Store) store(records []record, onStored func(i int)) error {
	w := &write{records, onStored, make(chan error, 1)}
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return ErrClosed
	}
	if !s.writing {
		w.done <- errStoreBatch
	}
	s.overlapped = s.overlapped || s.writing
	gathers := s.overlapped
	s.queue = append(s.queue, w)
	s.writing = true
	s.mu.Unlock()
	if err := <-w.done; !errors.Is(err, errStoreBatch) {
		return err
	}
	if gathers {
		runtime.Gosched() // writes that are about to arrive can share the sync
	}
	s.storeBatch()
	return <-w.done
}

func (s *Store) storeBatch() {
	batch, records, bytes := s.takeBatch()
	began := time.Now()
	err := s.appendRecords(records)
	if err != nil {
		err = fmt.Errorf("%w: write the log: %w", datanode.ErrStorageFailed, err)
	}
	result := cmp.Or(s.cfg.OnSync(bytes, time.Since(began)), err)
	s.noteSyncTime(time.Since(began))

	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.nextIndex += uint64(len(records))
		s.writer.file.size += int64(bytes)
		s.files += s.writer.tail.end - s.writer.file.length
		s.writer.file.length = s.writer.tail.end
		s.changed = true
	}
	for _, w := range batch {
		for i := 0; err == nil && i < len(w.records); i++ {
			w.onStored(i)
		}
		w.done <- result
	}
	if s.writing = len(s.queue) > 0; s.writing {
		s.queue[0].done <- errStoreBatch
	}
}

// SyncTime returns a moving average of the time that a batch takes.
func (s *Store) SyncTime() time.Duration { return time.Duration(s.syncTime.Load()) }

// noteSyncTime moves the average by an eighth of the way. Calls don't overlap.
func (s *Store) noteSyncTime(took time.Duration) {
	s.syncTime.Add(int64(took-s.SyncTime()) / 8)
}

func (s *Store) takeBatch() (batch []*write, records []*record, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	maxBytes := min(maxBatchBytes, s.maxOvershoot())
	for records = make([]*record, 0, len(s.queue)); n < len(s.queue) && bytes < maxBytes; n++ {
		for i := range s.queue[n].records {
			r := &s.queue[n].records[i]
			records, bytes = append(records, r), bytes+len(r.data)
		}
	}
	s.overlapped = len(s.queue) > 1
	batch = slices.Clone(s.queue[:n])
	s.queue = slices.Delete(s.queue, 0, n)
	return batch, records, bytes
}

// appendRecords only begins a segment if there are no records.
func (s *Store) appendRecords(records []*record) error {
	s.mu.Lock()
	segmentBytes := s.segmentBytes()
	zeroBytes := min(maxZeroBytes, s.maxOvershoot())
	s.mu.Unlock()
	if len(records) == 0 || !s.writer.usable() || s.writer.file.size >= segmentBytes {
		if err := s.startSegment(); err != nil {
			return err
		}
	}
	s.writer.tail.zeroBytes = int64(zeroBytes)
	return s.writer.append(s.nextIndex, records)
}

// startSegment begins a segment. That also follows each start and each failure, so the remains of
// an interrupted write are never overwritten.
func (s *Store) startSegment() error {
	if old := s.writer.file; old != nil && old.size > 0 {
		if err := datanode.CheckFileExists(old.Name()); err != nil {
			return fmt.Errorf("%w (restart the node, so that its replicas are rebuilt)", err)
		}
	}
	if err := s.ensureManifest(); err != nil {
		return err
	}
	writer, err := createSegment(s.cfg.Dir, s.newest+1, s.nextIndex)
	if err != nil {
		return err
	}
	if s.writer.usable() {
		s.writer.tail.trim()
	}
	s.mu.Lock()
	previous := s.writer.file
	s.newest++
	s.writer, s.segments[s.newest] = writer, writer.file
	s.mu.Unlock()
	if previous != nil && previous.size == 0 { // a failing disk must not collect empty files
		s.deleteSegment(previous)
	}
	return nil
}
