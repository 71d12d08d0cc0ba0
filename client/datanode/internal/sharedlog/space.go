package sharedlog

import (
	"fmt"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
)

// roomTimeout is how long an Append waits until it fits within the limit.
const roomTimeout = 5 * time.Second

// space keeps the files of a Store within its limit. Store.mu guards it.
type space struct {
	// limit is 0 until the first SetLimit.
	limit int64
	// files is the length of all segments. records is the number of records in use, and live their
	// size.
	files, records, live int64
	// appended counts the bytes of all appends.
	appended int64
	// reserved is for the appends that are being stored, and wanted for those that wait for room.
	reserved, wanted int64
	pressure         chan struct{}
	// freed is closed and replaced when an append may have got room.
	freed chan struct{}
}

// Usage describes the space of a Store, in bytes.
type Usage struct {
	// Files is the length of all segments, and Total that of the records in them.
	Files, Total int64
	// Live is what would remain of Files without the unused records.
	Live int64
	// Frozen is the part of Files that is kept for replicas that could not be opened.
	Frozen int64
	// Pending is for the appends that have not been stored yet.
	Pending int64
	// Appended counts all appends since Open.
	Appended int64
	// Records is the number of records in use, each of which has an index entry in memory.
	Records int64
}

// Usage returns the current Usage.
func (s *Store) Usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := Usage{Files: s.files, Pending: s.reserved + s.wanted, Appended: s.appended, Records: s.records}
	freezes := false
	for _, l := range s.logs {
		freezes = freezes || l.unopened
	}
	for id, f := range s.segments {
		u.Total += f.size
		if freezes && id <= s.recovered {
			u.Frozen += f.length
			u.Live += f.length
		} else if f.live > 0 {
			u.Live += f.length * f.live / f.size
		}
	}
	return u
}

// LiveBytes returns the size of the records in use. Unlike Usage, it takes constant time.
func (s *Store) LiveBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.live
}

// SetLimit sets the bytes that the segments may take. An Append that doesn't fit waits for Compact.
func (s *Store) SetLimit(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = bytes
	s.wakeWrites()
}

// Pressure gets a value when an Append brings the Store near its limit, and Compact should follow.
func (s *Store) Pressure() <-chan struct{} { return s.pressure }

// PressureBytes returns the size of the files from which a Store with that limit is under pressure.
func PressureBytes(limit int64) int64 { return limit / 8 * 7 }

func (s *space) isUnderPressure() bool {
	return s.limit > 0 && s.files+s.reserved+s.wanted > PressureBytes(s.limit)
}

func (s *space) wakeWrites() {
	if s.wanted > 0 {
		close(s.freed)
		s.freed = make(chan struct{})
	}
}

// fits reports whether an append leaves room for the moves of one segment, and for the zeros after
// the last write. A write that is larger than the limit is taken when it is alone.
func (s *Store) fits(bytes int64) bool {
	used := s.files + s.reserved
	headroom := s.cfg.SegmentBytes + min(zeroBytes, s.cfg.SegmentBytes)
	return s.limit == 0 || used+bytes+headroom <= s.limit || s.reserved == 0 && used <= 2*s.cfg.SegmentBytes
}

// reserve waits until records fit within the limit. The caller must call release once they are
// stored.
func (s *Store) reserve(records []record) (release func(), err error) {
	const frameBytes = 3 * frameHeaderBytes // a header, padding, and the end of a batch
	var bytes int64
	for i := range records {
		bytes += int64(len(records[i].data)) + frameBytes
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.fits(bytes) && !s.awaitRoom(bytes) {
		return nil, fmt.Errorf("%w: the node's log stays at its limit of %d bytes, because its replicas don't save their states in time",
			datanode.ErrStorageFailed, s.limit)
	}
	s.reserved += bytes
	s.signalPressure()
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reserved -= bytes
		s.wakeWrites()
	}, nil
}

// awaitRoom reports whether bytes have come to fit in time. s.mu is held.
func (s *Store) awaitRoom(bytes int64) bool {
	s.wanted += bytes
	defer func() { s.wanted -= bytes }()
	timeout := time.NewTimer(roomTimeout)
	defer timeout.Stop()
	for expired := false; !expired && !s.fits(bytes); {
		s.signalPressure()
		freed := s.freed
		s.mu.Unlock()
		select {
		case <-freed:
		case <-timeout.C:
			expired = true
		}
		s.mu.Lock()
	}
	return s.fits(bytes)
}

func (s *space) signalPressure() {
	if !s.isUnderPressure() {
		return
	}
	select {
	case s.pressure <- struct{}{}:
	default:
	}
}
