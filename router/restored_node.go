package router

import (
	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoredNode returns the record that a restore has stored for a datanode. It returns nil for a
// node that the backup lacks, until the node has listed its replicas.
func RestoredNode(v state.View, id metasrv.NodeID) (*storagepb.RestoredNode, error) {
	record := &storagepb.RestoredNode{}
	if found, err := readRecord(v, state.IDKey(nodePrefix, uint64(id)), record); !found {
		return nil, err
	}
	return record, nil
}

// MayHaveOrphans reports whether a datanode may have replicas that a restored state lacks. That
// holds from each restore until the node has listed its replicas, and the state has all of them.
func MayHaveOrphans(v state.View, id metasrv.NodeID) bool {
	record, _ := RestoredNode(v, id) // a corrupt record counts as missing
	return state.RestoredAt(v) != 0 && (record == nil || record.MayHaveOrphans)
}

func putRestoredNode(tx state.Tx, record *storagepb.RestoredNode) {
	tx.Put(state.IDKey(nodePrefix, record.NodeId), state.Encode(record))
}

// recordRestoredNodes records the datanodes of a backup. It must run before the routes are
// suspended.
func recordRestoredNodes(tx state.Tx) error {
	nodes, err := heartbeat.Nodes(tx)
	if err != nil {
		return err
	}
	// If an earlier restore is unfinished, some regions still come from its older backup.
	older := AnyWaiting(tx) || AnyUnverified(tx)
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

// recordOrphans records whether some datanodes have replicas that the state lacks.
func recordOrphans(tx state.Tx, nodes []uint64, have bool) error {
	for _, id := range nodes {
		earlier, err := RestoredNode(tx, metasrv.NodeID(id))
		if err != nil {
			return err
		}
		putRestoredNode(tx, &storagepb.RestoredNode{NodeId: id, MayHaveOrphans: have, WithoutLeases: earlier.GetWithoutLeases()})
	}
	return nil
}
