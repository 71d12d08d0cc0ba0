package logstore

import (
	"errors"
	"fmt"
	"time"
)

// errRefused is the error for entries that the log does not drop.
var errRefused = errors.New("refused")

// dropStep is the number of entries that are dropped at a time from the front of the log. Appends
// wait meanwhile. With raft-boltdb and entries of 10 KB, a step takes less than 0.1 s, and 100,000
// entries at once would take 9 s.
const dropStep = 1024

// dropTimeout returns how long a disk may take to drop entries, in addition to the limit of any
// call.
func dropTimeout(entries uint64) time.Duration {
	return time.Duration(entries) * time.Millisecond
}

// DeleteRange drops entries at one end of the log. At the front, these are entries that the
// checkpoint has. At the end, these are entries that a new metasrv leader truncates.
func (s *Store) DeleteRange(first, last uint64) error {
	if err := s.awaitBeforeDrop(last); err != nil {
		return err
	}
	truncations, wasTruncated := s.truncations.Load(), s.truncated.Load()
	end, err := s.LastIndex()
	if err != nil || end == 0 {
		return err
	}
	if last < end {
		return s.dropFront(first, last)
	}
	_, applied := s.kept()
	if s.reset.Load() && end > applied {
		return s.failLogBeyondSnapshot(end, applied)
	}
	if !s.reset.Load() {
		if first <= applied {
			// Raft calculates the front from the previous length of the log. If the end was dropped
			// meanwhile, this front may be the whole log.
			if wasTruncated || s.truncated.Load() || s.truncations.Load() != truncations {
				return fmt.Errorf("%w to drop the entries %d to %d: the entries of the metasrv leader are not stored after them yet", errRefused, first, last)
			}
			return s.failTruncatedApplied(first, applied)
		}
		s.truncated.Store(true)
		s.truncations.Add(1)
	}
	return s.writeOrWaitSized("a write", dropTimeout(end-min(first, end)+1), func() error { return s.drop(first, last) })
}

// dropFront drops entries that the checkpoint has, unless a pin keeps them.
func (s *Store) dropFront(first, last uint64) error {
	if flushed, _ := s.kept(); last > flushed {
		return fmt.Errorf("%w to drop the entries %d to %d: the checkpoint has only the entries up to %d", errRefused, first, last, flushed)
	}
	for first <= last {
		end := min(last, s.pins.Before(), first+dropStep-1)
		if end < first {
			return nil // raft asks again
		}
		if err := s.writeSized("a write", dropTimeout(dropStep), func() error { return s.drop(first, end) }); err != nil {
			return err
		}
		first = end + 1
		select {
		case <-s.stop:
			return nil // the next process drops the rest
		default:
		}
	}
	return nil
}

// drop removes entries from the files.
func (s *Store) drop(first, last uint64) error {
	s.dropping.Lock()
	defer s.dropping.Unlock()
	return s.db.DeleteRange(first, last)
}

// failTruncatedApplied stops the member, because the metasrv leader truncates entries that this
// member has executed. Raft truncates only entries that no majority had. So other members have lost
// acknowledged entries, and this member must not continue with a different state.
func (s *Store) failTruncatedApplied(first, applied uint64) error {
	err := fmt.Errorf("the metasrv leader replaces the entries from %d on, but this member has executed up to %d. "+
		"Either other members have lost entries that they had acknowledged, or they belong to another cluster. Keep all data folders, and find out which members have the right data",
		first, applied)
	s.fail(err)
	return err
}

// ExpectReset allows raft to empty the log once, after an install. If the log is not empty then,
// raft may ask for the same snapshot again and again (hashicorp/raft#697).
func (s *Store) ExpectReset() { s.reset.Store(true) }

// failLogBeyondSnapshot stops the member if its log goes on after the installed snapshot. Raft
// would drop the whole log, but still use its old end. It would ask for the same snapshot again,
// vote by the old end, or store entries after a gap. The next start makes the log and the state
// fit, see Reconcile.
func (s *Store) failLogBeyondSnapshot(end, applied uint64) error {
	err := fmt.Errorf("a snapshot up to entry %d was installed, but the log has entries up to %d, and raft can't go on from there without a restart. "+
		"This member stops. Start it again", applied, end)
	s.fail(err)
	return err
}

// IsMonotonic makes raft empty the log when it installs a snapshot. Otherwise old entries could
// stay before a gap, and installs could repeat forever (hashicorp/raft#697).
func (s *Store) IsMonotonic() bool { return true }
