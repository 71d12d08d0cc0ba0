package procedure

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// drainNode moves all replicas off a datanode.
type drainNode struct{ multiRegion }

func (drainNode) name() string { return "drain node" }

func (drainNode) validate(spec *storagepb.ProcedureSpec) error {
	return requireNonZero("node_id", spec.NodeId)
}

func (drainNode) onStart(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	return markDraining(e, tx, r)
}

func (drainNode) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	drain := r.PreviousDrain
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
	}
	_, err := e.SetDrain(tx, metasrv.NodeID(r.Spec.NodeId), drain)
	return ignoreNotFound(err)
}

// removeNode removes the replicas of a node from their regions, and then removes the node.
type removeNode struct{ multiRegion }

func (removeNode) name() string { return "remove node" }

func (removeNode) validate(spec *storagepb.ProcedureSpec) error {
	return requireNonZero("node_id", spec.NodeId)
}

func (removeNode) onStart(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	return markDraining(e, tx, r)
}

func (removeNode) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	node := metasrv.NodeID(r.Spec.NodeId)
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return errors.Join(ignoreNotFound(e.RemoveNode(tx, node)), e.NodeRemoved(tx, node))
	}
	_, err := e.SetDrain(tx, node, r.PreviousDrain)
	return ignoreNotFound(err)
}

// markDraining marks the procedure's node as draining, so that it receives no new replicas. A
// previous DRAINED status is saved in r for rollback.
func markDraining(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	before, err := e.SetDrain(tx, metasrv.NodeID(r.Spec.NodeId), metasrvpb.NodeDrain_NODE_DRAIN_DRAINING)
	if before == metasrvpb.NodeDrain_NODE_DRAIN_DRAINED {
		r.PreviousDrain = before
	}
	return err
}
