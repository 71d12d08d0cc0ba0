package logstore

import (
	"errors"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/metasrv/metasrv"
)

// keyOwner is the key for the nonce of the data folder. The member file has the same nonce.
var keyOwner = []byte("metasrv.Owner")

// Claim returns the nonce of the data folder that the log belongs to. If the log has no nonce,
// Claim stores the given nonce. New logs have none, and neither have logs of older versions.
func (s *Store) Claim(owner uint64) (uint64, error) {
	have, err := s.GetUint64(keyOwner)
	if !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return have, err
	}
	err = s.Set(keyOwner, uint64Bytes(owner))
	if errors.Is(err, metasrv.ErrDiskFull) {
		err = nil // the next start stores it
	}
	return owner, err
}
