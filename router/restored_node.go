package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoredNode returns a datanode's restore status. For a node that is newer than the backup, it
// returns nil until the node has listed its replicas.
func RestoredNode(v state.View, id metasrv.NodeID) (*storagepb.RestoredNode, error) {
	record := &storagepb.RestoredNode{}
	if found, err := readRecord(v, state.IDKey(restoredNodePrefix, uint64(id)), record); !found {
		return nil, err
	}
	return record, nil
}

// MayHaveOrphans reports whether a datanode may hold replicas that the restored state doesn't know.
// It is true after a restore, until the node has listed its replicas and all of them are known.
func MayHaveOrphans(v state.View, id metasrv.NodeID) bool {
	record, _ := RestoredNode(v, id) // a corrupt record counts as missing
	node, _ := heartbeat.Registration(v, id)
	return state.RestoredAt(v) != 0 && (record == nil || record.MayHaveOrphans || record.SharedStoreId != uint64(node.SharedStore))
}

func putRestoredNode(tx state.Tx, record *storagepb.RestoredNode) {
	tx.Put(state.IDKey(restoredNodePrefix, record.NodeId), state.Encode(record))
}

// recordRestoredNodes stores a RestoredNode record for each datanode in the backup. It must run
// before saveBackupRoute.
func recordRestoredNodes(tx state.Tx) error {
	nodes, err := heartbeat.Nodes(tx)
	if err != nil {
		return err
	}
	// If an earlier restore is unfinished, take its node records into account too, because some
	// routes still come from that older backup.
	older := HasUnreconciledTables(tx) || HasUnverifiedTables(tx)
	for _, node := range nodes {
		if heartbeat.RoleOf(node) != metasrvpb.NodeRole_NODE_ROLE_DATANODE {
			continue
		}
		id := node.GetPeer().GetId()
		earlier, err := RestoredNode(tx, metasrv.NodeID(id))
		if err != nil {
			return err
		}
		without := !node.GetInfo().GetKeepsLeases() && node.GetInfo().GetGroup() == "" && (!older || earlier.GetWithoutLeases())
		putRestoredNode(tx, &storagepb.RestoredNode{NodeId: id, MayHaveOrphans: true, WithoutLeases: without})
	}
	return nil
}

// setMayHaveOrphans sets the MayHaveOrphans flag in the RestoredNode record of each given node.
func setMayHaveOrphans(tx state.Tx, nodes []uint64, mayHaveOrphans bool) error {
	for _, id := range nodes {
		earlier, err := RestoredNode(tx, metasrv.NodeID(id))
		if err != nil {
			return err
		}
		node, _ := heartbeat.Registration(tx, metasrv.NodeID(id))
		putRestoredNode(tx, &storagepb.RestoredNode{
			NodeId: id, MayHaveOrphans: mayHaveOrphans, WithoutLeases: earlier.GetWithoutLeases(), SharedStoreId: uint64(node.SharedStore),
		})
	}
	return nil
}
