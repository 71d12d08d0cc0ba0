package lock

import (
	"strconv"
	"strings"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Key prefixes of this package. Each claim also has an index key of the form "<holder key>/<queue
// key>". The index is used to release a holder's claims when it closes or expires.
const (
	LockPrefix     = "lock/"
	ElectionPrefix = "election/"
	HolderPrefix   = "holder/"

	holderSequenceKey = "seq/holder"
	holderCountKey    = "seq/holders"
)

// prefixByKind maps each claim kind (lock or election) to its key prefix.
var prefixByKind = map[storagepb.ClaimKind]string{
	storagepb.ClaimKind_CLAIM_KIND_LOCK:     LockPrefix,
	storagepb.ClaimKind_CLAIM_KIND_ELECTION: ElectionPrefix,
}

// Key returns the state key of the queue of the named lock or election.
func Key(kind storagepb.ClaimKind, name []byte) string { return prefixByKind[kind] + string(name) }

// ClaimKey returns the index key that exists while holder owns or waits for the named lock or
// election.
func ClaimKey(kind storagepb.ClaimKind, name []byte, holder uint64) string {
	return claimKey(holder, Key(kind, name))
}

func holderKey(holder uint64) string { return state.IDKey(HolderPrefix, holder) }

func claimKey(holder uint64, claims string) string { return holderKey(holder) + "/" + claims }

// prefixEnd returns the exclusive upper bound of the keys that start with prefix, which must end
// with a slash.
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }

// parseHolderKey parses the holder id from the key of a holder record. It returns false for claim
// index keys, which share the prefix.
func parseHolderKey(key string) (uint64, bool) {
	id := strings.TrimPrefix(key, HolderPrefix)
	if len(id) != 16 {
		return 0, false
	}
	holder, err := strconv.ParseUint(id, 16, 64)
	return holder, err == nil
}
