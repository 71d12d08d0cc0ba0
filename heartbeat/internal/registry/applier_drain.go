package registry

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// setNodeState applies the SET_NODE_STATE command, which sets a node's drain state. It returns
// ErrNodeNotFound if the node is not registered.
func setNodeState(tx state.Tx, cmd *storagepb.SetNodeState) (*storagepb.RegisterNodeResult, error) {
	id := metasrv.NodeID(cmd.NodeId)
	if _, err := SetDrain(tx, id, cmd.Drain); err != nil {
		return nil, err
	}
	record, err := readNode(tx, id)
	return &storagepb.RegisterNodeResult{Node: record}, err
}

// SetDrain sets the node's drain state within tx, and returns the previous state. It returns
// ErrNodeNotFound if the node is not registered.
func SetDrain(tx state.Tx, id metasrv.NodeID, drain metasrvpb.NodeDrain) (before metasrvpb.NodeDrain, err error) {
	record, err := Node(tx, id)
	if err != nil {
		return before, err
	}
	if before = record.Drain; before != drain {
		record.Drain = drain
		tx.Put(NodeKey(id), state.Encode(record))
	}
	return before, nil
}

// Remove deletes the node's registration within tx, and leaves a tombstone so that its id is never
// reused. It returns ErrNodeNotFound if the node is not registered.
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
	tx.Delete(NodeKey(id))
	tx.Delete(watermarksKey(id))
	tx.Put(removedNodeKey(id), state.Encode(record))
	return nil
}

// Removed reports whether the node was permanently removed from the cluster.
func Removed(v state.View, id metasrv.NodeID) bool {
	_, removed := v.Get(removedNodeKey(id))
	return removed
}

// CheckNotRemoved returns ErrNodeRemoved if id belongs to a removed node. Such ids are never
// reused, because routes and logs may still reference them.
func CheckNotRemoved(v state.View, id metasrv.NodeID) error {
	if !Removed(v, id) {
		return nil
	}
	return metasrv.ErrNodeRemoved.With("node %d was removed from the cluster, and its id can't be used again. Start the node with a new id and an empty data folder", id)
}
