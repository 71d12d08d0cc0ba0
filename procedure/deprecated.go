package procedure

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Adopt is the former name of RestoreHook.
//
// Deprecated: Use RestoreHook.
func Adopt(tx state.Tx) error { return RestoreHook(tx) }

// Copies is the former name of IsCopyingReplica.
//
// Deprecated: Use IsCopyingReplica.
func Copies(r *storagepb.ProcedureRecord) bool { return IsCopyingReplica(r) }

// Refused is the former name of PlanAfterRejection.
//
// Deprecated: Use PlanAfterRejection.
func Refused(r *storagepb.ProcedureRecord, v View, refusal error) Decision {
	return PlanAfterRejection(r, v, refusal)
}

// HandsOver is the former name of IsAwaitingDemotion.
//
// Deprecated: Use IsAwaitingDemotion.
func HandsOver(r *storagepb.ProcedureRecord, region *storagepb.RegionRecord) bool {
	return IsAwaitingDemotion(r, region)
}

// KeptEnded is the former name of MaxRetainedRecords.
//
// Deprecated: Use MaxRetainedRecords.
const KeptEnded = MaxRetainedRecords
