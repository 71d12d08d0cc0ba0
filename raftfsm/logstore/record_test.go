package logstore

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A log of an older version has no checksums. It is accepted, and its values get checksums.
func TestLogWithoutChecksumsIsTaken(t *testing.T) {
	db := memoryLog{raft.NewInmemStore()}
	for i := uint64(1); i <= 3; i++ {
		if err := db.StoreLog(&raft.Log{Index: i, Term: 2}); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(db.Set(KeyCurrentTerm, uint64Bytes(2)), db.Set(KeyLastVoteTerm, uint64Bytes(2)), db.Set(keyLastVoteCand, []byte("a:1"))); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		s, err := newStore(db, "log", func(err error) { t.Error(err) })
		if err != nil {
			t.Fatal(err)
		}
		term, err := s.GetUint64(KeyCurrentTerm)
		vote, voteErr := s.Get(keyLastVoteCand)
		if err != nil || voteErr != nil || term != 2 || string(vote) != "a:1" || s.firstChecksummedIndex != 4 {
			t.Errorf("term %d, vote %q, checked from %d: %v, %v", term, vote, s.firstChecksummedIndex, err, voteErr)
		}
		if err := s.GetLog(3, &raft.Log{}); err != nil {
			t.Errorf("an entry from before: %v", err)
		}
	}
}
