package heartbeat

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// setNodeState sets whether a node gets replicas. It returns ErrNodeNotFound if the node is not
// registered.
func setNodeState(tx state.Tx, cmd *storagepb.SetNodeState) (*storagepb.RegisterNodeResult, error) {
	id := metasrv.NodeID(cmd.NodeId)
	if _, err := SetDrain(tx, id, cmd.Drain); err != nil {
		return nil, err
	}
	record, err := readNode(tx, id)
	return &storagepb.RegisterNodeResult{Node: record}, err
}

// SetDrain sets whether a node gets replicas, as part of another command. It returns the previous
// value, or ErrNodeNotFound if the node is not registered.
func SetDrain(tx state.Tx, id metasrv.NodeID, drain metasrvpb.NodeDrain) (before metasrvpb.NodeDrain, err error) {
	record, err := Node(tx, id)
	if err != nil {
		return before, err
	}
	if before = record.Drain; before != drain {
		record.Drain = drain
		tx.Put(nodeKey(id), state.Encode(record))
	}
	return before, nil
}

// Remove deletes the registration of a node, as part of another command, and reserves its id
// forever. It returns ErrNodeNotFound if the node is not registered.
func Remove(tx state.Tx, id metasrv.NodeID) error {
	record, err := Node(tx, id)
	if err != nil {
		return err
	}
	if group := record.GetInfo().GetGroup(); group != "" {
		if err := leaveGroup(tx, group, uint64(id)); err != nil {
			return err
		}
	}
	tx.Delete(nodeKey(id))
	tx.Put(removedKey(id), state.Encode(record))
	return nil
}

// Removed reports whether a node was removed.
func Removed(v state.View, id metasrv.NodeID) bool {
	_, removed := v.Get(removedKey(id))
	return removed
}

// checkRemoved returns ErrNodeRemoved for the id of a removed node. Ids are not used again, because
// routes and logs may still name the removed node.
func checkRemoved(v state.View, id metasrv.NodeID) error {
	if !Removed(v, id) {
		return nil
	}
	return metasrv.ErrNodeRemoved.With("node %d was removed from the cluster, and its id can't be used again. Start the node with a new id and an empty data folder", id)
}
