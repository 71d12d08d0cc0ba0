package logstore

import (
	"errors"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/metasrv/metasrv"
)

// keyOwner is the stable store key for the random id (nonce) of the data folder that owns the log.
// member.json holds the same nonce.
var keyOwner = []byte("metasrv.Owner")

// LoadOrStoreOwner returns the random id (nonce) of the data folder that owns the log. A log that
// is new or from an older release has no owner yet, so the given owner is stored first.
func (s *Store) LoadOrStoreOwner(owner uint64) (uint64, error) {
	have, err := s.GetUint64(keyOwner)
	if !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return have, err
	}
	err = s.Set(keyOwner, uint64Bytes(owner))
	if errors.Is(err, metasrv.ErrDiskFull) {
		err = nil // the nonce is stored at the next start
	}
	return owner, err
}
