package heartbeat

import (
	"cmp"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook raises the incarnations of nodes, and the epochs and versions of groups. They must
// exceed all numbers that were assigned after the state was copied, because nodes ignore lower
// numbers than they already know.
//
// A group may have had other writers since the backup. So no member is in sync until the logs have
// been compared. Until then, the storage that a member had in the backup is recorded as having all
// its writes.
func RestoreHook(tx state.Tx) error {
	state.IDs.Raise(tx, incarnationKey, firstIncarnation)
	for g, err := range Groups(tx) {
		if err != nil {
			return err
		}
		g.Version = state.Versions.After(tx, g.Version)
		if g.Epoch > 0 {
			g.Epoch, g.Restored = state.Versions.After(tx, g.Epoch), len(g.Members) > 0
			for _, m := range g.Members {
				own := new(m.StorageGeneration)
				if m.NodeId == g.WriterNodeId {
					own = cmp.Or(g.WriterStorageGeneration, own)
				}
				m.InSync, m.CompleteStorageGeneration = false, cmp.Or(m.CompleteStorageGeneration, own)
			}
			g.SuccessorNodeId, g.WriterStorageGeneration = 0, nil
		}
		putGroup(tx, g)
	}
	return nil
}
