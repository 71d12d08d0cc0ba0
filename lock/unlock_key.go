package lock

import (
	"encoding/binary"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// UnlockKey packs a holder id and a lock name into one key, because GreptimeDB's unlock request has
// only a single key field.
func UnlockKey(holder uint64, name []byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, holder), name...)
}

// ClaimToUnlock extracts the holder id and the lock name from req.
func ClaimToUnlock(req *metasrvpb.UnlockRequest) (holder uint64, name []byte, err error) {
	key, byName := req.GetKey(), req.GetHolder() != 0 || len(req.GetName()) > 0
	switch {
	case len(key) > 0 && byName:
		return 0, nil, metasrv.InvalidArgument("key", "is given together with a name or a holder, which name a claim without it")
	case byName && req.GetHolder() == 0:
		return 0, nil, metasrv.InvalidArgument("holder", "is missing: whose claim on the lock is taken back?")
	case byName:
		return req.GetHolder(), req.GetName(), ValidateName(req.GetName())
	case len(key) <= 8:
		return 0, nil, metasrv.InvalidArgument("key", "is not the key that Lock returned")
	}
	return binary.BigEndian.Uint64(key), key[8:], nil
}
