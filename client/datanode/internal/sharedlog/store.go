// Package sharedlog keeps the logs of all replicas of a datanode in one series of segment files, so
// that their writes share syncs. DESIGN.md has the format and the recovery.
package sharedlog

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode"
)

// ErrClosed means that the Store is closed, or that the Log was removed.
var ErrClosed = errors.New("the log is closed")

// ID names the log of one replica.
type ID struct {
	Region  metasrv.RegionID
	Replica metasrv.ReplicaID
}

// Config configures a Store. All fields are required.
type Config struct {
	Dir string
	// SegmentBytes is the size at which a new segment begins.
	SegmentBytes int64
	Logger       *slog.Logger
	// OnSync is called after each batch of records. Its error fails their writes, but they stay in
	// the logs.
	OnSync func(bytes int, took time.Duration) error
}

// Store has the logs of a node. It is safe for concurrent use.
type Store struct {
	cfg Config
	// findings counts the damage that Open has found.
	findings int
	// writer belongs to the goroutine that has set writing.
	writer segmentWriter
	// syncTime is in nanoseconds.
	syncTime atomic.Int64
	// manifestMu serializes the writes of the manifest, and guards hasManifest.
	manifestMu  sync.Mutex
	hasManifest bool
	// filesMu is held to read a segment, and exclusively to delete one.
	filesMu sync.RWMutex

	// mu guards the fields below, and those of each Log. It is never held during I/O.
	mu       sync.Mutex
	logs     map[ID]*Log
	segments map[uint32]*segmentFile
	// newest is the id of the last segment.
	newest uint32
	// nextIndex is the index of the next record in the segments. serial is the last serial number.
	nextIndex, serial uint64
	// manifestIndex is the nextIndex of the last manifest.
	manifestIndex   uint64
	queue           []*write
	writing, closed bool
	// overlapped is true if writes have overlapped, in the last batch or since.
	overlapped bool
	// changed is true if the manifest is outdated.
	changed bool
	// cachedBytes is the sum over all logs.
	cachedBytes int
	space
}

// Create durably replaces the log id by an empty one that goes on after start.
func (s *Store) Create(id ID, start datanode.Position) (*Log, error) {
	s.Remove(id)
	l := newLog(s, id)
	s.mu.Lock()
	s.logs[id] = l
	s.mu.Unlock()
	return l, l.Reset(start)
}

// Get returns the log id. If the Store has no trace of it, it is empty, and its end is lost.
func (s *Store) Get(id ID) *Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[id] == nil {
		s.logs[id] = newLog(s, id)
		s.logs[id].unopened = true
	}
	return s.logs[id]
}

// Has reports whether the Store has the log id.
func (s *Store) Has(id ID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.logs[id] != nil
}

// Remove discards the log id. It may be unclaimed again after a restart.
func (s *Store) Remove(id ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.logs[id]; l != nil {
		l.clear(l.End())
		l.removed, s.changed = true, true
		delete(s.logs, id)
	}
}

// Unclaimed returns the logs that no open replica uses.
func (s *Store) Unclaimed() (ids []ID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, l := range s.logs {
		if !l.claimed {
			ids = append(ids, id)
		}
	}
	return ids
}

// Close closes the files. No write may be running.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed, s.changed = true, true
	s.mu.Unlock()
	if err := s.saveManifest(); err != nil { // the next start recovers as after a crash
		s.cfg.Logger.Warn("the manifest of the log was not saved", "error", err)
	}
	return s.closeFiles()
}

func (s *Store) closeFiles() (err error) {
	s.filesMu.Lock()
	defer s.filesMu.Unlock()
	for _, f := range s.segments {
		if f.File != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}
