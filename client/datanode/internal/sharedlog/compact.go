package sharedlog

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
)

// moveBytes is how much a compaction adds to one batch, which delays other writes.
const moveBytes = 512 << 10

// maxMovedSegments limits one call of Compact.
const maxMovedSegments = 16

// move is a chunk that is copied to the newest segment.
type move struct {
	log *Log
	chunk
}

// Damage names an entry that can't be read.
type Damage struct {
	Seq uint64
	Err error
}

// Compact saves the manifest, and deletes the segments that are mostly unused, after it has moved
// their records. Under pressure, it also takes fuller ones. It returns the logs with records that
// can't be read. Call it every few seconds, from one goroutine.
func (s *Store) Compact() (damaged map[ID]Damage, err error) {
	// The unused segments go first, because the disk may be too full for the moves.
	if err := cmp.Or(s.endNewestSegment(), s.deleteUnused()); err != nil {
		return nil, err
	}
	damaged = map[ID]Damage{}
	for _, moves := range s.planMoves() {
		// One segment at a time takes twice its space.
		if err := cmp.Or(s.moveAll(moves, damaged), s.deleteUnused()); err != nil {
			return damaged, err
		}
	}
	return damaged, nil
}

// endNewestSegment begins a segment if the newest one is worth deleting, although no write follows.
func (s *Store) endNewestSegment() error {
	s.mu.Lock()
	f := s.segments[s.newest]
	ends := f != nil && (f.live == 0 && f.size >= s.segmentBytes()/8 || f.size >= s.segmentBytes() && s.isUnderPressure())
	s.mu.Unlock()
	if !ends {
		return nil
	}
	return s.store(nil, nil)
}

func (s *Store) moveAll(moves []move, damaged map[ID]Damage) error {
	s.mu.Lock()
	maxBytes := uint32(min(moveBytes, s.maxOvershoot()))
	s.mu.Unlock()
	for len(moves) > 0 {
		n := 0
		for bytes := uint32(0); n < len(moves) && bytes < maxBytes; n++ {
			bytes += moves[n].at.size
		}
		if err := s.move(moves[:n], damaged); err != nil {
			return err
		}
		moves = moves[n:]
	}
	return nil
}

// frozen returns the segments that may have records of an unopened log that its index lacks. Such
// records can't be moved, and are needed again if a lost segment returns. s.mu is held.
func (s *Store) frozen() map[uint32]bool {
	frozen := map[uint32]bool{}
	hasUnopened := false
	for _, l := range s.logs {
		hasUnopened = hasUnopened || l.unopened
		for _, id := range l.straySegments {
			frozen[id] = true
		}
	}
	for id, f := range s.segments {
		if hasUnopened && f.hasUnread {
			frozen[id] = true
		}
	}
	return frozen
}

// deletable returns the ended segments that are not frozen. s.mu is held.
func (s *Store) deletable() (files []*segmentFile) {
	frozen := s.frozen()
	for id, f := range s.segments {
		if !frozen[id] && id != s.newest {
			files = append(files, f)
		}
	}
	return files
}

func (s *Store) deleteUnused() error {
	s.mu.Lock()
	unused := slices.DeleteFunc(s.deletable(), func(f *segmentFile) bool { return f.live > 0 })
	s.mu.Unlock()
	if err := s.saveManifest(); err != nil {
		return err
	}
	for _, f := range unused {
		s.deleteSegment(f)
	}
	return nil
}

func (s *Store) deleteSegment(f *segmentFile) {
	if err := os.Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Error("an unused file of the log stays until the next start; check the disk", "error", err)
	}
	s.filesMu.Lock()
	s.mu.Lock()
	delete(s.segments, f.id)
	s.files -= f.length
	s.wakeWrites()
	s.mu.Unlock()
	s.filesMu.Unlock()
	_ = f.Close() // its data is not needed
}

// planMoves returns the chunks of each segment that is worth compacting.
func (s *Store) planMoves() [][]move {
	s.mu.Lock()
	defer s.mu.Unlock()
	sparse := s.sparseSegments()
	if len(sparse) == 0 {
		return nil
	}
	moves := make([][]move, len(sparse))
	for _, l := range s.logs {
		for _, c := range l.chunks {
			if i := slices.Index(sparse, c.at.segment); i >= 0 {
				moves[i] = append(moves[i], move{l, c})
			}
		}
	}
	return moves
}

// sparseSegments returns the segments that are less than half in use, or tiny, the emptiest first.
// Under pressure, an eighth of unused bytes is enough. s.mu is held.
func (s *Store) sparseSegments() (ids []uint32) {
	eighths := int64(4)
	if s.isUnderPressure() {
		eighths = 7
	}
	sparse := slices.DeleteFunc(s.deletable(), func(f *segmentFile) bool {
		return f.live == 0 || f.live >= max((f.size+f.trailing)*eighths/8, s.segmentBytes()/64)
	})
	slices.SortFunc(sparse, func(a, b *segmentFile) int { return cmp.Compare(a.live*b.size, b.live*a.size) })
	for _, f := range sparse[:min(len(sparse), maxMovedSegments)] {
		ids = append(ids, f.id)
	}
	return ids
}

// move copies records unchanged. It adds the logs of unreadable ones to damaged.
func (s *Store) move(moves []move, damaged map[ID]Damage) error {
	var records []record
	var intact []move
	for _, m := range s.stillNeeded(moves) {
		file := s.file(m.at)
		data, err := file.read(m.at)
		if err == nil {
			_, err = verified(data)
		}
		if err != nil {
			damaged[m.log.id] = Damage{m.last.Seq, fmt.Errorf("%w: entry %d in %s: %w", ErrDamaged, m.last.Seq, file.Name(), err)}
			continue
		}
		records, intact = append(records, record{data: data}), append(intact, m)
	}
	if len(records) == 0 {
		return nil
	}
	return s.store(records, func(i int) {
		if at := intact[i].index(); at >= 0 {
			l := intact[i].log
			l.count(intact[i].at, -1)
			l.count(records[i].at, 1)
			l.chunks[at].at = records[i].at
		}
	})
}

// index returns the index of the chunk in its log, or -1 if it has changed. s.mu is held.
func (m move) index() int {
	if i := m.log.find(m.last.Seq); i < len(m.log.chunks) && m.log.chunks[i] == m.chunk {
		return i
	}
	return -1
}

// stillNeeded leaves out the chunks that were released after the plan. Their segments may be gone.
func (s *Store) stillNeeded(moves []move) []move {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(moves), func(m move) bool { return m.index() < 0 })
}
