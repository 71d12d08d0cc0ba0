package procedure

import (
	"errors"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// drainNodePlanner moves all replicas off a datanode.
type drainNodePlanner struct{ multiRegionPlanner }

func (drainNodePlanner) name() string { return "drain node" }

func (drainNodePlanner) validate(spec *storagepb.ProcedureSpec) error {
	return requireNonZero("node_id", spec.NodeId)
}

func (drainNodePlanner) onStart(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	return markDraining(e, tx, r)
}

func (drainNodePlanner) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	drain := r.PreviousDrain
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		drain = metasrvpb.NodeDrain_NODE_DRAIN_DRAINED
	}
	_, err := e.SetDrain(tx, metasrv.NodeID(r.Spec.NodeId), drain)
	return ignoreNotFound(err)
}

// removeNodePlanner removes the replicas of a node from their regions, and then removes the node.
type removeNodePlanner struct{ multiRegionPlanner }

func (removeNodePlanner) name() string { return "remove node" }

func (removeNodePlanner) validate(spec *storagepb.ProcedureSpec) error {
	return requireNonZero("node_id", spec.NodeId)
}

func (removeNodePlanner) onStart(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	return markDraining(e, tx, r)
}

func (removeNodePlanner) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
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
