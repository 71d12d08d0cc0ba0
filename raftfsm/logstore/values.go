package logstore

import (
	"bytes"
	"encoding/binary"
	"errors"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/metasrv/metasrv/raftfsm/disk"
)

// These are the keys of the values that raft stores beside the log. A wrong value could make a
// member vote twice in a term. So each value has a checksum, and none may be missing.
var (
	KeyCurrentTerm  = []byte("CurrentTerm")
	KeyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
	// keyCheckedFrom is the key for Store.checkedFrom. Once it is stored, all other values have
	// checksums.
	keyCheckedFrom = []byte("metasrv.CheckedFrom")
)

// prepareValues stores the initial values of a new log. It adds checksums to the values of a log
// from an older version.
func (s *Store) prepareValues() error {
	from, err := s.GetUint64(keyCheckedFrom)
	if err == nil {
		s.checkedFrom = from
		return s.requireValues()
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
	s.checkedFrom = last + 1
	return s.SetUint64(keyCheckedFrom, s.checkedFrom)
}

func (s *Store) requireValues() error {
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
			return raftboltdb.ErrKeyNotFound // each DB has its own error, which raft compares as text
		}
		return err
	})
	return value, err
}

// Get returns a value of raft's stable store.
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

// GetUint64 returns a number of raft's stable store.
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
	if err := s.awaitBeforeSet(); err != nil {
		return err
	}
	return s.write("a write", func() error { return s.db.Set(key, valueWithChecksum(key, value)) })
}

// SetUint64 stores a number of raft's stable store. It waits for space, because raft can't go on
// without its term. When raft starts or bootstraps a cluster, it stores a term that is already
// stored. SetUint64 then writes nothing, because raft panics if a write fails.
func (s *Store) SetUint64(key []byte, value uint64) error {
	if err := s.awaitBeforeSet(); err != nil {
		return err
	}
	if bytes.Equal(key, KeyCurrentTerm) {
		if stored, err := s.GetUint64(key); err == nil && stored == value {
			return nil
		}
	}
	if bytes.Equal(key, KeyLastVoteTerm) {
		if err := s.forgetVote(); err != nil {
			return err
		}
	}
	return s.writeOrWait("a write", func() error { return s.db.Set(key, valueWithChecksum(key, uint64Bytes(value))) })
}

// forgetVote removes the candidate of the last vote. Raft stores the term of a vote before its
// candidate. If the second write is missing, the new term would be stored with the previous
// candidate. Raft would take that for its vote, and repeat it without comparing the logs. Without a
// candidate, raft votes for nobody in that term.
func (s *Store) forgetVote() error {
	candidate, err := s.Get(keyLastVoteCand)
	switch {
	case errors.Is(err, raftboltdb.ErrKeyNotFound), err == nil && len(candidate) == 0:
		return nil
	case err != nil:
		return err
	}
	return s.writeOrWait("a write", func() error { return s.db.Set(keyLastVoteCand, valueWithChecksum(keyLastVoteCand, nil)) })
}

func uint64Bytes(v uint64) []byte { return binary.BigEndian.AppendUint64(nil, v) }
