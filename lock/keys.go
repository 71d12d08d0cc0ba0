package lock

import (
	"strconv"
	"strings"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Key prefixes of the records in this package. Each claim also has a key of its own: the key of its
// holder, a slash, and the key of the name. With these keys, the claims of a holder can be found
// when the holder ends.
const (
	LockPrefix     = "lock/"
	ElectionPrefix = "election/"
	HolderPrefix   = "holder/"

	holderSequenceKey = "seq/holder"
	holderCountKey    = "seq/holders"
)

// prefixes has the prefix of each kind of claims.
var prefixes = map[storagepb.ClaimKind]string{
	storagepb.ClaimKind_CLAIM_KIND_LOCK:     LockPrefix,
	storagepb.ClaimKind_CLAIM_KIND_ELECTION: ElectionPrefix,
}

// Key returns the key of the record with all claims on a name.
func Key(kind storagepb.ClaimKind, name []byte) string { return prefixes[kind] + string(name) }

// ClaimKey returns a key that exists as long as a holder has a claim on a name.
func ClaimKey(kind storagepb.ClaimKind, name []byte, holder uint64) string {
	return claimKey(holder, Key(kind, name))
}

func holderKey(holder uint64) string { return state.IDKey(HolderPrefix, holder) }

func claimKey(holder uint64, claims string) string { return holderKey(holder) + "/" + claims }

// prefixEnd returns the first key after all keys with a prefix. The prefix must end with a slash.
func prefixEnd(prefix string) string { return prefix[:len(prefix)-1] + "0" }

// parseHolderKey returns the holder from the key of its record. It returns false for the keys of
// its claims.
func parseHolderKey(key string) (uint64, bool) {
	id := strings.TrimPrefix(key, HolderPrefix)
	if len(id) != 16 {
		return 0, false
	}
	holder, err := strconv.ParseUint(id, 16, 64)
	return holder, err == nil
}
