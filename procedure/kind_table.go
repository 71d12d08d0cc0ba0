package procedure

import (
	"cmp"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// setReplicasPlanner changes the number of replicas of each region of a table.
type setReplicasPlanner struct{ multiRegionPlanner }

func (setReplicasPlanner) name() string { return "set replicas" }

func (setReplicasPlanner) validate(spec *storagepb.ProcedureSpec) error {
	return cmp.Or(requireNonZero("table_id", spec.TableId), requireNonZero("replicas", uint64(spec.Replicas)))
}

func (setReplicasPlanner) onStart(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) (err error) {
	r.PreviousReplicas, err = e.SetReplicas(tx, metasrv.TableID(r.Spec.TableId), r.Spec.Replicas)
	return err
}

func (setReplicasPlanner) onEnd(e Effects, tx state.Tx, r *storagepb.ProcedureRecord) error {
	if r.State == metasrvpb.ProcedureState_PROCEDURE_STATE_DONE {
		return nil
	}
	_, err := e.SetReplicas(tx, metasrv.TableID(r.Spec.TableId), r.PreviousReplicas)
	return ignoreNotFound(err)
}
