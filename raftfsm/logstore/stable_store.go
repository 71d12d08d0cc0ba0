package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// The keys of raft's stable store. A wrong value could make a member vote twice in a term, so each
// value has a checksum and must be present.
var (
	KeyCurrentTerm  = []byte("CurrentTerm")
	KeyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
	// keyFirstChecksummedIndex is the key for Store.firstChecksummedIndex. Its presence also means
	// that all other values in the stable store have checksums.
	keyFirstChecksummedIndex = []byte("metasrv.CheckedFrom")
)

// initStableStore initializes the term and vote of a new log. For a log from an older release, it
// adds checksums to them.
func (s *Store) initStableStore() error {
	from, err := s.GetUint64(keyFirstChecksummedIndex)
	if err == nil {
		s.firstChecksummedIndex = from
		return s.requireTermAndVote()
	}
	if !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return err
	}
	for key, initial := range map[string][]byte{
		string(KeyCurrentTerm): uint64Bytes(0), string(KeyLastVoteTerm): uint64Bytes(0), string(keyLastVoteCand): {},
	} {
		value, err := s.rawValue([]byte(key))
		switch {
		case errors.Is(err, raftboltdb.ErrKeyNotFound):
			value = initial
		case err != nil:
			return err
		default:
			if _, ok := stripValueChecksum([]byte(key), value); ok {
				continue // an earlier process has added the checksum
			}
		}
		if err := s.Set([]byte(key), value); err != nil {
			return err
		}
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	s.firstChecksummedIndex = last + 1
	return s.SetUint64(keyFirstChecksummedIndex, s.firstChecksummedIndex)
}

func (s *Store) requireTermAndVote() error {
	for _, key := range [][]byte{KeyCurrentTerm, KeyLastVoteTerm, keyLastVoteCand} {
		_, err := s.Get(key)
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return disk.Damaged(s.path, "%s is missing", key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) rawValue(key []byte) (value []byte, err error) {
	err = s.read(func() error {
		value, err = s.db.Get(key)
		if err != nil && err.Error() == raftboltdb.ErrKeyNotFound.Error() {
			return raftboltdb.ErrKeyNotFound // normalize the backend's "not found" error
		}
		return err
	})
	return value, err
}

// Get returns the value of key in raft's stable store.
func (s *Store) Get(key []byte) ([]byte, error) {
	stored, err := s.rawValue(key)
	if err != nil {
		return nil, err
	}
	value, ok := stripValueChecksum(key, stored)
	if !ok {
		err := disk.Damaged(s.path, "the checksum of %s is wrong", key)
		s.fail(err)
		return nil, err
	}
	return value, nil
}

// GetUint64 returns the integer value of key in raft's stable store.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil {
		return 0, err
	}
	if len(value) != 8 {
		err := disk.Damaged(s.path, "%s has %d bytes", key, len(value))
		s.fail(err)
		return 0, err
	}
	return binary.BigEndian.Uint64(value), nil
}

// Set stores a value in raft's stable store.
func (s *Store) Set(key, value []byte) error {
	if err := s.awaitWriteBeforeStableSet(); err != nil {
		return err
	}
	return s.write("a write", func() error { return s.db.Set(key, valueWithChecksum(key, value)) })
}

// SetUint64 stores an integer in raft's stable store. On a full disk it waits for space, because
// raft panics if it can't store its term. Raft rewrites its unchanged term at startup and
// bootstrap. SetUint64 skips that write, so that it can't block or fail.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if err := s.awaitWriteBeforeStableSet(); err != nil {
		return err
	}
	if bytes.Equal(key, KeyCurrentTerm) {
		if stored, err := s.GetUint64(key); err == nil && stored == value {
			return nil
		}
	}
	if bytes.Equal(key, KeyLastVoteTerm) {
		if err := s.clearVoteCandidate(); err != nil {
			return err
		}
	}
	return s.writeRetryingIfFull("a write", func() error { return s.db.Set(key, valueWithChecksum(key, uint64Bytes(value))) })
}

// clearVoteCandidate erases the candidate of the previous vote, before a new vote is stored. Raft
// stores a vote in two writes, first the term and then the candidate. A crash in between would pair
// the new term with the old candidate, who would get the vote without a log comparison. With the
// candidate erased, raft votes for nobody in that term.
func (s *Store) clearVoteCandidate() error {
	candidate, err := s.Get(keyLastVoteCand)
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound), err == nil && len(candidate) == 0:
		return nil
	case err != nil:
		return err
	}
	return s.writeRetryingIfFull("a write", func() error { return s.db.Set(keyLastVoteCand, valueWithChecksum(keyLastVoteCand, nil)) })
}

func uint64Bytes(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
