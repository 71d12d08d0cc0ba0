package heartbeat

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// registrar enforces the registration quota, serializes takeovers of a node id, and
// garbage-collects long-silent nodes.
type registrar struct {
	nodes    *nodeTable
	records  *recordCache
	liveness *failureDetector

	quota registrationQuota
	// takeoverLocks maps each node id to a channel that serves as a lock. A session must hold it to
	// replace the node's registered process.
	takeoverLocks sync.Map
}

const (
	// ForgetNodesMinVersion is the command version that introduced FORGET_NODES.
	ForgetNodesMinVersion = 3
	// maxNodesPerForgetCommand limits the nodes in one ForgetNodes command.
	maxNodesPerForgetCommand = 1000
)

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
		if record != nil && record.Incarnation == n.Incarnation && canGarbageCollect(record) {
			tx.Delete(nodeKey(id))
			tx.Delete(watermarksKey(id))
			result.Forgotten++
		}
	}
	return result, nil
}

// canGarbageCollect reports whether record may be garbage-collected. Group members and drained
// nodes can only be removed by an operator.
func canGarbageCollect(record *storagepb.NodeRecord) bool {
	return record.GetInfo().GetGroup() == "" && record.Drain == metasrvpb.NodeDrain_NODE_DRAIN_UNSPECIFIED
}

// ExpiredRegistrations implements [Tracker.ExpiredRegistrations].
func (r *registrar) ExpiredRegistrations(v state.View, now time.Time, silence time.Duration, exclude func(metasrv.NodeID) bool) ([]*storagepb.SilentNode, error) {
	records, err := r.records.all(v)
	if err != nil {
		return nil, err
	}
	var silent []*storagepb.SilentNode
	for _, record := range records {
		id := metasrv.NodeID(record.GetPeer().GetId())
		if !canGarbageCollect(record) || r.liveness.silenceOf(id, now) < silence || exclude(id) {
			continue
		}
		silent = append(silent, &storagepb.SilentNode{NodeId: uint64(id), Incarnation: record.Incarnation})
		if len(silent) == maxNodesPerForgetCommand {
			break
		}
	}
	return silent, nil
}

// BlockSilentNodes implements [Tracker.BlockSilentNodes].
func (r *registrar) BlockSilentNodes(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	var silent []*storagepb.SilentNode
	for _, n := range nodes {
		id := metasrv.NodeID(n.NodeId)
		r.nodes.block(id)
		// Recheck after blocking the node. connect checks the block under the node's mutex, so a
		// concurrent connection is either rejected or seen here.
		if r.liveness.silenceOf(id, now) < silence {
			r.nodes.unblock(id)
			continue
		}
		silent = append(silent, n)
	}
	return silent
}

// UnblockNodes implements [Tracker.UnblockNodes].
func (r *registrar) UnblockNodes(nodes []*storagepb.SilentNode) {
	for _, n := range nodes {
		r.nodes.unblock(metasrv.NodeID(n.NodeId))
	}
}

// Forget implements [Tracker.Forget].
func (r *registrar) Forget(v state.View, nodes []*storagepb.SilentNode) {
	r.nodes.remove(func(yield func(metasrv.NodeID) bool) {
		for _, n := range nodes {
			id := metasrv.NodeID(n.NodeId)
			if EncodedNode(v, id) != nil {
				continue
			}
			r.records.drop(nodeKey(id))
			r.takeoverLocks.Delete(id)
			if !yield(id) {
				return
			}
		}
	})
}
