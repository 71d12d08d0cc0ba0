package sharedlog

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
)

// moveBytes is how much a compaction adds to one batch, which delays other writes.
const moveBytes = 512 << 10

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
// their records. It returns the logs with records that can't be read. Call it every few seconds,
// from one goroutine.
func (s *Store) Compact() (damaged map[ID]Damage, err error) {
	// The unused segments go first, because the disk may be too full for the moves.
	if err := s.deleteUnused(); err != nil {
		return nil, err
	}
	damaged = map[ID]Damage{}
	for moves := s.planMoves(); len(moves) > 0 && err == nil; {
		n := 0
		for bytes := uint32(0); n < len(moves) && bytes < moveBytes; n++ {
			bytes += moves[n].at.size
		}
		err, moves = s.move(moves[:n], damaged), moves[n:]
	}
	return damaged, err
}

// deletable returns the ended segments that no unclaimed log may need. s.mu is held.
func (s *Store) deletable() (files []*segmentFile) {
	kept := uint32(0)
	for _, l := range s.logs {
		if !l.claimed {
			kept = s.recovered
		}
	}
	for id, f := range s.segments {
		if id > kept && id != s.newest {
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
	s.mu.Unlock()
	s.filesMu.Unlock()
	_ = f.Close() // its data is not needed
}

// planMoves returns the chunks in segments that are less than half in use, or tiny.
func (s *Store) planMoves() (moves []move) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sparse := map[uint32]bool{}
	for _, f := range s.deletable() {
		if f.live > 0 && f.live < max(f.size/2, s.cfg.SegmentBytes/64) {
			sparse[f.id] = true
		}
	}
	if len(sparse) == 0 {
		return nil
	}
	for _, l := range s.logs {
		for _, c := range l.chunks {
			if sparse[c.at.segment] {
				moves = append(moves, move{l, c})
			}
		}
	}
	return moves
}

// move copies records unchanged. It adds the logs of unreadable ones to damaged.
func (s *Store) move(moves []move, damaged map[ID]Damage) error {
	var records []record
	var intact []move
	for _, m := range moves {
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
		l, old := intact[i].log, intact[i].chunk
		if at := l.find(old.last.Seq); at < len(l.chunks) && l.chunks[at] == old {
			l.count(old.at, -1)
			l.count(records[i].at, 1)
			l.chunks[at].at = records[i].at
		}
	})
}

// OldEntries returns, for each log, its last entry in the segments that are older than the newest
// keepBytes. Releasing up to there frees whole segments.
func (s *Store) OldEntries(keepBytes int64) map[ID]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	firstKept := s.newest + 1
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(s.segments))) {
		if keepBytes > 0 {
			firstKept, keepBytes = id, keepBytes-s.segments[id].live
		}
	}
	old := map[ID]uint64{}
	for id, l := range s.logs {
		for _, c := range slices.Backward(l.chunks) {
			if c.at.segment < firstKept {
				old[id] = c.last.Seq
				break
			}
		}
	}
	return old
}
