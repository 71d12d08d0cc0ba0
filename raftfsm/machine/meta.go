package machine

import (
	"fmt"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// firstVersionWithHash is the first checkpoint and snapshot format version that includes the state
// hash.
const firstVersionWithHash = 2

// PositionOf returns the Position recorded in meta. It leaves Position.Version unset.
func PositionOf(meta *storagepb.ImageMeta) Position {
	return Position{
		Index:    meta.Index,
		Term:     meta.Term,
		Revision: meta.Revision,
		Now:      state.LeaderTime(meta.LeaderTimeMs),
	}
}

// CheckHash returns an error if got differs from meta.StateHash. It skips the check for old format
// versions, which have no hash.
func CheckHash(meta *storagepb.ImageMeta, got uint64) error {
	if meta.Version < firstVersionWithHash || got == meta.StateHash {
		return nil
	}
	return fmt.Errorf("its keys and values have the hash %016x, but the state at index %d must have %016x", got, meta.Index, meta.StateHash)
}
