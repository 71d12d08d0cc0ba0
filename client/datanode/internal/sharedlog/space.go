package sharedlog

import (
	"fmt"
	"math"
	"time"

	"github.com/metasrv/metasrv/client/datanode"
)

const (
	// RoomTimeout is how long an Append waits until it fits within the limit.
	RoomTimeout = 5 * time.Second
	// A segment has at most this fraction of the limit.
	segmentsPerLimit = 32
	// frameBytes surround a record: a header, padding, and the end of a batch.
	frameBytes = 3 * frameHeaderBytes
)

// ErrFull means that entries don't fit within the limit.
var ErrFull = fmt.Errorf("%w: the node's log is at its limit", datanode.ErrStorageFailed)

// space keeps the files of a Store within its limit. Store.mu guards it.
type space struct {
	// limit is 0 until the first SetLimit. The files may have exempt bytes on top of it.
	limit, exempt int64
	// files is the length of all segments. records is the number of records in use, and live their
	// size.
	files, records, live int64
	// appended counts the bytes of all appends.
	appended int64
	// reserved is for the appends that are being stored, and wanted for those that wait for room.
	reserved, wanted int64
	// pressure was last signalled when appended was signalledAt.
	pressure    chan struct{}
	signalledAt int64
	// refusedAt is when an append has last waited in vain.
	refusedAt time.Time
	// freed is closed and replaced when an append may have got room.
	freed chan struct{}
}

// Usage describes the space of a Store, in bytes.
type Usage struct {
	// Files is the length of all segments, and Total that of the records in them.
	Files, Total int64
	// Live is what would remain of Files without the unused records.
	Live int64
	// Unclaimed is the most that is kept of Files for logs that no open replica uses.
	Unclaimed int64
	// Pending is for the appends that have not been stored yet.
	Pending int64
	// Appended counts all appends since Open.
	Appended int64
	// Records is the number of records in use, each of which has an index entry in memory.
	Records int64
	// RefusedAt is when an append has last waited in vain for room.
	RefusedAt time.Time
}

// Usage returns the current Usage.
func (s *Store) Usage() Usage {
	s.mu.Lock()
	defer s.mu.Unlock()
	u := Usage{Files: s.files, Pending: s.reserved + s.wanted, Appended: s.appended, Records: s.records, RefusedAt: s.refusedAt}
	for _, l := range s.logs {
		if !l.claimed {
			u.Unclaimed += fileBytes(l.bytes, len(l.chunks))
		}
	}
	frozen := s.frozen()
	for id, f := range s.segments {
		u.Total += f.size
		if frozen[id] {
			u.Unclaimed += f.length
			u.Live += f.length
		} else if f.live > 0 {
			u.Live += (f.length - f.trailing) * f.live / f.size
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

// SetLimit sets the bytes that the segments may take, apart from exempt bytes that nobody can free.
// An Append that doesn't fit waits for Compact.
func (s *Store) SetLimit(bytes, exempt int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if bytes > s.limit || exempt > s.exempt {
		s.wakeWrites()
	}
	s.limit = bytes
	s.exempt = exempt
}

// Pressure gets a value when an Append brings the Store near its limit, and Compact should follow.
func (s *Store) Pressure() <-chan struct{} { return s.pressure }

// PressureBytes returns the size of the files from which a Store with that limit is under pressure.
func PressureBytes(limit int64) int64 { return limit / 8 * 7 }

// FullBytes returns the size of the files from which appends wait. The rest of the limit is for the
// moves of one segment, and for the zeros after the last write.
func FullBytes(limit int64) int64 { return limit - 2*(limit/segmentsPerLimit) }

// fileBytes returns the most that records take of the segments. Compact leaves an eighth unused.
func fileBytes(bytes int64, records int) int64 { return (bytes + int64(records)*frameBytes) / 7 * 8 }

// segmentBytes returns the size at which a new segment begins. s.mu is held.
func (s *Store) segmentBytes() int64 {
	if s.limit == 0 {
		return s.cfg.SegmentBytes
	}
	return min(s.cfg.SegmentBytes, s.limit/segmentsPerLimit)
}

// maxOvershoot limits a batch and the zeros after it, so that a segment can be moved within the
// limit. s.mu is held.
func (s *space) maxOvershoot() int {
	if s.limit == 0 {
		return math.MaxInt
	}
	return int(max(1, s.limit/segmentsPerLimit/4))
}

func (s *space) isUnderPressure() bool {
	return s.limit > 0 && s.files-s.exempt+s.reserved+s.wanted > PressureBytes(s.limit)
}

func (s *space) wakeWrites() {
	if s.wanted > 0 {
		close(s.freed)
		s.freed = make(chan struct{})
	}
}

// fits reports whether an append need not wait. One that is nearly as large as the limit, or
// larger, is taken when it is alone.
func (s *space) fits(bytes int64) bool {
	used := s.files - s.exempt
	return s.limit == 0 || used+s.reserved+bytes <= FullBytes(s.limit) || s.reserved == 0 && used <= s.limit/4
}

// reserve waits for up to patience until records fit within the limit. The caller must call release
// once they are stored.
func (s *Store) reserve(records []record, patience time.Duration) (release func(), err error) {
	var bytes int64
	for i := range records {
		bytes += int64(len(records[i].data)) + frameBytes
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.awaitRoom(bytes, patience) {
		return nil, ErrFull
	}
	s.reserved += bytes
	if s.appended-s.signalledAt >= s.limit/64 {
		s.signalPressure()
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.reserved -= bytes
		s.wakeWrites()
	}, nil
}

// AwaitRoom waits for up to patience until a TryAppend of entries with that many bytes would fit,
// or returns ErrFull.
func (s *Store) AwaitRoom(bytes int64, patience time.Duration) error {
	const headerBytes = 128 // of a record, at most
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.awaitRoom(bytes+headerBytes, patience) {
		return ErrFull
	}
	return nil
}

// awaitRoom reports whether bytes have come to fit in time. s.mu is held.
func (s *Store) awaitRoom(bytes int64, patience time.Duration) bool {
	if fits := s.fits(bytes); fits || patience == 0 {
		return fits
	}
	s.wanted += bytes
	defer func() { s.wanted -= bytes }()
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	for !s.fits(bytes) {
		s.signalPressure()
		freed := s.freed
		s.mu.Unlock()
		select {
		case <-freed:
			s.mu.Lock()
		case <-timeout.C:
			s.mu.Lock()
			s.refusedAt = time.Now()
			return false
		}
	}
	return true
}

func (s *space) signalPressure() {
	if !s.isUnderPressure() {
		return
	}
	s.signalledAt = s.appended
	select {
	case s.pressure <- struct{}{}:
	default:
	}
}
