package registry

import (
	"cmp"
	"fmt"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook advances node incarnations, group epochs and group versions after a restore. They
// must exceed all values issued since the backup, because nodes ignore values lower than ones they
// have seen. It also advances the node ids that metasrv assigns.
//
// It also marks all group members as out of sync until their logs are compared, because the writer
// may have changed since the backup. CompleteStorageGeneration remembers which storage held each
// member's writes at backup time.
func RestoreHook(tx state.Tx) error {
	state.IDRate.AdvanceAfterRestore(tx, incarnationKey, FirstIncarnation)
	assignedIDRate.AdvanceAfterRestore(tx, nodeIDKey, metasrv.FirstAssignedNodeID)
	deleteWatermarks(tx) // the restore elects the newest replicas that exist
	for g, err := range Groups(tx) {
		if err != nil {
			return err
		}
		g.Version = state.VersionRate.ValueAfterRestore(tx, g.Version)
		if g.Epoch > 0 {
			g.Epoch, g.Restored = state.VersionRate.ValueAfterRestore(tx, g.Epoch), len(g.Members) > 0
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

// RehearsalHook implements heartbeat.RehearsalHook.
func RehearsalHook(tx state.Tx) error {
	records, err := Nodes(tx)
	if err != nil {
		return err
	}
	for _, record := range records {
		id := metasrv.NodeID(record.GetPeer().GetId())
		record.Peer.Addr = fmt.Sprintf("node-%d.invalid:1", id) // RFC 6761 reserves the domain
		tx.Put(NodeKey(id), state.Encode(record))
	}
	return nil
}

// IsIncarnationLostInRestore reports whether cmd's incarnation was issued after the backup from
// which the cluster was restored. Such a process must register as a new one. A retry of that
// registration is recognized by its nonce.
func IsIncarnationLostInRestore(v state.View, record *storagepb.NodeRecord, cmd *storagepb.RegisterNode) bool {
	if cmd.Incarnation == 0 || cmd.Incarnation == record.GetIncarnation() || state.RestoredAt(v) == 0 {
		return false
	}
	nonce := cmd.GetInfo().GetRegistrationNonce()
	return cmd.Incarnation > record.GetIncarnation() || nonce != 0 && nonce == record.GetInfo().GetRegistrationNonce()
}
