package procedure

import (
	"fmt"
	"iter"

	"github.com/metasrv/metasrv"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Get returns the running or finished procedure with the given id, or ErrProcedureNotFound.
func Get(v state.View, id uint64) (*storagepb.ProcedureRecord, error) {
	for _, key := range [...]string{runningRecordKey(id), endedRecordKey(id)} {
		if value, ok := v.Get(key); ok {
			return decode(key, value)
		}
	}
	return nil, metasrv.ErrProcedureNotFound.With("procedure %d is unknown: it never existed, or ended so long ago that it was forgotten", id)
}

// Running yields the unfinished procedures in id order. Iteration stops after the first error.
func Running(v state.View) iter.Seq2[*storagepb.ProcedureRecord, error] {
	return scanRecords(v, RunningPrefix, runningPrefixEnd)
}

// Ended yields the retained records of finished procedures in id order. Iteration stops after the
// first error.
func Ended(v state.View) iter.Seq2[*storagepb.ProcedureRecord, error] {
	return scanRecords(v, EndedPrefix, endedPrefixEnd)
}

// AnyRunning reports whether any procedure is running.
func AnyRunning(v state.View) bool {
	for range v.Ascend(RunningPrefix, runningPrefixEnd) {
		return true
	}
	return false
}

// OfRegion returns the id of the procedure that is changing the given region, or 0 if there is
// none.
func OfRegion(v state.View, id metasrv.RegionID) uint64 { return lockHolder(v, regionLockKey(id)) }

// OfNode returns the id of the procedure that is draining or removing the given node, or 0 if there
// is none.
func OfNode(v state.View, id metasrv.NodeID) uint64 { return lockHolder(v, nodeLockKey(id)) }

// OfTable returns the id of the procedure that is changing the given table's replica count, or 0 if
// there is none.
func OfTable(v state.View, id metasrv.TableID) uint64 { return lockHolder(v, tableLockKey(id)) }

func lockHolder(v state.View, key string) uint64 {
	value, _ := v.Get(key)
	return decodeID(value)
}

// HasEnded reports whether r is in a terminal state: done, failed or cancelled.
func HasEnded(r *storagepb.ProcedureRecord) bool { return isTerminal(r.State) }

func isTerminal(s metasrvpb.ProcedureState) bool {
	switch s {
	case metasrvpb.ProcedureState_PROCEDURE_STATE_RUNNING, metasrvpb.ProcedureState_PROCEDURE_STATE_ROLLING_BACK:
		return false
	}
	return true
}

func scanRecords(v state.View, from, to string) iter.Seq2[*storagepb.ProcedureRecord, error] {
	return func(yield func(*storagepb.ProcedureRecord, error) bool) {
		for key, value := range v.Ascend(from, to) {
			record, err := decode(key, value)
			if !yield(record, err) || err != nil {
				return
			}
		}
	}
}

func decode(key string, value []byte) (*storagepb.ProcedureRecord, error) {
	record := &storagepb.ProcedureRecord{}
	if err := state.Decode(value, record); err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return record, nil
}

// Describe returns a description of a procedure, such as "migrate region 1024/0 from node 1 to node
// 2".
func Describe(spec *storagepb.ProcedureSpec) string {
	s := plannerOf(spec.Kind).name()
	if spec.Repartition != nil {
		return s + " " + describeRepartition(spec.Repartition)
	}
	if spec.RegionId != 0 {
		s += " " + metasrv.RegionID(spec.RegionId).String()
	}
	if spec.TableId != 0 {
		s += fmt.Sprintf(" of table %d to %d", spec.TableId, spec.Replicas)
	}
	switch {
	case spec.NodeId != 0 && spec.RegionId != 0:
		s += fmt.Sprintf(" from node %d", spec.NodeId)
	case spec.NodeId != 0:
		s += fmt.Sprintf(" %d", spec.NodeId)
	}
	if spec.TargetNodeId != 0 {
		s += fmt.Sprintf(" to node %d", spec.TargetNodeId)
	}
	return s
}
