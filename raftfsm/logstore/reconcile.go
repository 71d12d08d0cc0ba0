package logstore

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// Reconcile checks at startup that the log is consistent with the checkpoint, whose last entry has
// the given index and term. Raft replays the log from there. Reconcile empties a log that ends
// before that entry or conflicts with it.
func (s *Store) Reconcile(index, term uint64) error {
	current, err := s.GetUint64(KeyCurrentTerm)
	if err != nil {
		return err
	}
	if current == 0 && index > 0 {
		return fmt.Errorf("the state is at index %d, but there is no log in %s. A member without its log must not vote again, so "+
			disk.ReplaceMemberAdvice, index, s.path)
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	switch {
	case err != nil:
		return err
	case last == 0:
		return nil
	case first > index+1:
		return fmt.Errorf("the log begins at entry %d, but the checkpoint ends at entry %d. Entries are missing, perhaps because state.db was removed or replaced, so "+
			disk.ReplaceMemberAdvice, first, index)
	case last < index:
		// The log ends before the checkpoint, so empty it. This happens if the member stopped
		// between installing a snapshot and clearing its log.
		return s.db.DeleteRange(first, last)
	}
	diverges, err := s.conflictsWithCheckpoint(first, index, term)
	if err != nil {
		return err
	}
	if diverges {
		return s.db.DeleteRange(first, last)
	}
	return s.checkTerm(last)
}

// conflictsWithCheckpoint reports whether the log entry at the checkpoint's index has a different
// term than the checkpoint. That happens if the member stopped between installing a snapshot and
// clearing its log. Such a log may be discarded, because entries that conflict with a checkpoint
// were never committed.
func (s *Store) conflictsWithCheckpoint(first, index, term uint64) (bool, error) {
	if index < first {
		return false, nil
	}
	var entry raft.Log
	if err := s.GetLog(index, &entry); err != nil {
		return false, fmt.Errorf("read entry %d: %w", index, err)
	}
	return entry.Term != term, nil
}

// checkTerm returns an error if the last entry's term is higher than the stored current term. That
// means the stored term and vote were lost.
func (s *Store) checkTerm(last uint64) error {
	var entry raft.Log
	if err := s.GetLog(last, &entry); err != nil {
		return fmt.Errorf("read entry %d: %w", last, err)
	}
	term, err := s.GetUint64(KeyCurrentTerm)
	if err != nil {
		return err
	}
	if entry.Term > term {
		return disk.Damaged(s.path, "its last entry has term %d, but the member has only reached term %d", entry.Term, term)
	}
	return nil
}
