package registry

import (
	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// ForgetNodesMinVersion is the command version that introduced FORGET_NODES.
const ForgetNodesMinVersion = 3

// forgetNodes deletes the registrations of the silent nodes in cmd. Their ids are safe to reuse: no
// route references them, and a new registration gets a higher incarnation.
func forgetNodes(tx state.Tx, cmd *storagepb.ForgetNodes) (*storagepb.ForgetNodesResult, error) {
	result := &storagepb.ForgetNodesResult{}
	for _, n := range cmd.Nodes {
		id := metasrv.NodeID(n.NodeId)
		record, err := readNode(tx, id)
		if err != nil {
			return nil, err
		}
		if record != nil && record.Incarnation == n.Incarnation && CanGarbageCollect(record) {
			tx.Delete(NodeKey(id))
			tx.Delete(watermarksKey(id))
			result.Forgotten++
		}
	}
	return result, nil
}

// CanGarbageCollect reports whether record may be garbage-collected. Group members and drained
// nodes can only be removed by an operator.
func CanGarbageCollect(record *storagepb.NodeRecord) bool {
	return record.GetInfo().GetGroup() == "" && record.Drain == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
}
