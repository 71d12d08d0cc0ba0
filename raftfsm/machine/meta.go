package machine

import (
	"fmt"

	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// firstVersionWithHash is the first version of checkpoints and snapshots that has the hash of the
// state.
const firstVersionWithHash = 2

// PositionOf returns the position of the state that meta describes. It lacks the cluster version.
func PositionOf(meta *storagepb.ImageMeta) Position {
	return Position{
		Index:    meta.Index,
		Term:     meta.Term,
		Revision: meta.Revision,
		Now:      state.LeaderTime(meta.LeaderTimeMs),
	}
}

// CheckHash returns an error if got is not the hash of the state that meta describes. It accepts
// checkpoints and snapshots of earlier versions, which have no hash.
func CheckHash(meta *storagepb.ImageMeta, got uint64) error {
	if meta.Version < firstVersionWithHash || got == meta.StateHash {
		return nil
	}
	return fmt.Errorf("its keys and values have the hash %016x, but the state at index %d must have %016x", got, meta.Index, meta.StateHash)
}
