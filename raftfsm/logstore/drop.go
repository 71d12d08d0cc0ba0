package logstore

import (
	"errors"
	"fmt"
	"time"
)

// errDeleteRefused is returned by DeleteRange for entries that must stay in the log.
var errDeleteRefused = errors.New("refused")

// dropBatchEntries is the number of entries that log compaction deletes at a time. It is small
// because deletion blocks appends. With raft-boltdb and 10 KB entries, one step takes under 0.1 s,
// whereas 100,000 entries take 9 s.
const dropBatchEntries = 1024

// extraDropTimeout returns the extra time that the disk watchdog allows for deleting the given
// number of entries.
func extraDropTimeout(entries uint64) time.Duration {
	return time.Duration(entries) * time.Millisecond
}

// DeleteRange deletes either a prefix of the log that the checkpoint covers (compaction), or a
// suffix that a new metasrv leader overwrites (truncation).
func (s *Store) DeleteRange(first, last uint64) error {
	if err := s.awaitWriteBeforeDelete(last); err != nil {
		return err
	}
	truncations, wasTruncated := s.truncations.Load(), s.truncated.Load()
	end, err := s.LastIndex()
	if err != nil || end == 0 {
		return err
	}
	if last < end {
		return s.dropPrefix(first, last)
	}
	_, applied := s.stateIndexes()
	if s.resetExpected.Load() && end > applied {
		return s.failLogBeyondSnapshot(end, applied)
	}
	if !s.resetExpected.Load() {
		if first <= applied {
			// Deleting applied entries from the end of the log is normally fatal. But a concurrent
			// truncation can make the range of an ordinary compaction reach the end of the log. So
			// after a truncation, refuse the call without stopping the member.
			if wasTruncated || s.truncated.Load() || s.truncations.Load() != truncations {
				return fmt.Errorf("%w to drop the entries %d to %d: the entries of the metasrv leader are not stored after them yet", errDeleteRefused, first, last)
			}
			return s.failOnTruncatingApplied(first, applied)
		}
		s.truncated.Store(true)
		s.truncations.Add(1)
	}
	return s.writeLargeRetryingIfFull("a write", extraDropTimeout(end-min(first, end)+1), func() error { return s.drop(first, last) })
}

// dropPrefix deletes a prefix of the log that the checkpoint covers. It stops at entries that are
// pinned for a lagging member.
func (s *Store) dropPrefix(first, last uint64) error {
	if flushed, _ := s.stateIndexes(); last > flushed {
		return fmt.Errorf("%w to drop the entries %d to %d: the checkpoint has only the entries up to %d", errDeleteRefused, first, last, flushed)
	}
	for first <= last {
		end := min(last, s.pins.MaxDroppableIndex(), first+dropBatchEntries-1)
		if end < first {
			return nil // the rest is pinned; a later compaction deletes it
		}
		if err := s.writeWithExtraTimeout("a write", extraDropTimeout(dropBatchEntries), func() error { return s.drop(first, end) }); err != nil {
			return err
		}
		first = end + 1
		select {
		case <-s.stop:
			return nil // the rest is deleted after the restart
		default:
		}
	}
	return nil
}

// drop deletes the entries from first to last from the underlying DB.
func (s *Store) drop(first, last uint64) error {
	s.dropLock.Lock()
	defer s.dropLock.Unlock()
	return s.db.DeleteRange(first, last)
}

// failOnTruncatingApplied stops the member when the metasrv leader tries to truncate entries that
// this member has applied. Raft never truncates committed entries, so other members must have lost
// acknowledged data. Continuing would make the states diverge.
func (s *Store) failOnTruncatingApplied(first, applied uint64) error {
	err := fmt.Errorf("the metasrv leader replaces the entries from %d on, but this member has executed up to %d. "+
		"Either other members have lost entries that they had acknowledged, or they belong to another cluster. Keep all data folders, and find out which members have the right data",
		first, applied)
	s.fail(err)
	return err
}

// ExpectReset allows raft to empty the log once. Call it after a snapshot install, because if old
// entries stay in the log, raft may request the same snapshot forever (hashicorp/raft#697).
func (s *Store) ExpectReset() { s.resetExpected.Store(true) }

// failLogBeyondSnapshot stops the member when its log extends beyond an installed snapshot. Raft
// would delete the whole log but keep using the old last index. That causes repeated snapshots,
// wrong votes or gaps in the log. Reconcile repairs the log at the next start.
func (s *Store) failLogBeyondSnapshot(end, applied uint64) error {
	err := fmt.Errorf("a snapshot up to entry %d was installed, but the log has entries up to %d, and raft can't go on from there without a restart. "+
		"This member stops. Start it again", applied, end)
	s.fail(err)
	return err
}

// IsMonotonic returns true, which makes raft empty the log when it installs a snapshot. Otherwise
// the log could have a gap between old and new entries, and installs could repeat forever
// (hashicorp/raft#697).
func (s *Store) IsMonotonic() bool { return true }
