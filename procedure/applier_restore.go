package procedure

import (
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// RestoreHook marks all running procedures as FAILED after a restore or recovery, because the
// datanodes may be ahead of the restored state. It doesn't roll back their region changes.
func RestoreHook(tx state.Tx) error {
	var records []*storagepb.ProcedureRecord
	for r, err := range Running(tx) {
		if err != nil {
			return err
		}
		records = append(records, r)
	}
	for _, r := range records {
		r.State = metasrvpb.ProcedureState_PROCEDURE_STATE_FAILED
		r.Error = "the state was restored or recovered while the procedure was running. If the change is still needed, start it again"
		r.Version++
		tx.Delete(runningRecordKey(r.Id))
		tx.Put(endedRecordKey(r.Id), state.Encode(r))
		if err := trimHistory(tx, r.Id); err != nil {
			return err
		}
	}
	for key := range tx.Ascend(lockPrefix, lockPrefixEnd) {
		tx.Delete(key)
	}
	putCount(tx, runningCountKey, 0)
	state.IDRate.AdvanceAfterRestore(tx, sequenceKey, firstSequence)
	return nil
}
