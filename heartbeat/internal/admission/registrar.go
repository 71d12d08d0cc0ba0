package admission

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/nodes"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Registrar enforces the registration quota, serializes takeovers of a node id, and
// garbage-collects long-silent nodes.
type Registrar struct {
	nodes   *nodes.Table
	records *registry.RecordCache

	Quota Quota
	// takeoverLocks maps each node id to a channel that serves as a lock. A session must hold it to
	// replace the node's registered process.
	takeoverLocks sync.Map
}

// NewRegistrar returns the registrar of a term.
func NewRegistrar(table *nodes.Table, records *registry.RecordCache) *Registrar {
	return &Registrar{nodes: table, records: records}
}

// ExpiredRegistrations implements heartbeat.Tracker.ExpiredRegistrations.
func (r *Registrar) ExpiredRegistrations(
	v state.View, now time.Time, silence time.Duration, exclude func(metasrv.NodeID) bool,
) ([]*storagepb.SilentNode, error) {
	records, err := r.records.All(v)
	if err != nil {
		return nil, err
	}
	var silent []*storagepb.SilentNode
	for _, record := range records {
		id := metasrv.NodeID(record.GetPeer().GetId())
		if !registry.CanGarbageCollect(record) || r.nodes.SilenceOf(id, now) < silence || exclude(id) {
			continue
		}
		silent = append(silent, &storagepb.SilentNode{NodeId: uint64(id), Incarnation: record.Incarnation})
		if len(silent) == maxNodesPerForgetCommand {
			break
		}
	}
	return silent, nil
}

// BlockSilentNodes implements heartbeat.Tracker.BlockSilentNodes.
func (r *Registrar) BlockSilentNodes(nodes []*storagepb.SilentNode, now time.Time, silence time.Duration) []*storagepb.SilentNode {
	var silent []*storagepb.SilentNode
	for _, n := range nodes {
		id := metasrv.NodeID(n.NodeId)
		r.nodes.Block(id)
		// Recheck after blocking the node. Connect checks the block under the node's mutex, so a
		// concurrent connection is either rejected or seen here.
		if r.nodes.SilenceOf(id, now) < silence {
			r.nodes.Unblock(id)
			continue
		}
		silent = append(silent, n)
	}
	return silent
}

// UnblockNodes implements heartbeat.Tracker.UnblockNodes.
func (r *Registrar) UnblockNodes(nodes []*storagepb.SilentNode) {
	for _, n := range nodes {
		r.nodes.Unblock(metasrv.NodeID(n.NodeId))
	}
}

// Forget implements heartbeat.Tracker.Forget.
func (r *Registrar) Forget(v state.View, nodes []*storagepb.SilentNode) {
	r.nodes.Remove(func(yield func(metasrv.NodeID) bool) {
		for _, n := range nodes {
			id := metasrv.NodeID(n.NodeId)
			if registry.EncodedNode(v, id) != nil {
				continue
			}
			r.records.Drop(registry.NodeKey(id))
			r.takeoverLocks.Delete(id)
			if !yield(id) {
				return
			}
		}
	})
}

// maxNodesPerForgetCommand limits the nodes in one ForgetNodes command.
const maxNodesPerForgetCommand = 1000

// TakeoverLock returns the lock that serializes new processes registering under id.
func (r *Registrar) TakeoverLock(id metasrv.NodeID) chan struct{} {
	lock, _ := r.takeoverLocks.LoadOrStore(id, make(chan struct{}, 1))
	return lock.(chan struct{})
}
