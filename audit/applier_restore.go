package audit

import "github.com/metasrv/metasrv/raftfsm/state"

// RestoreHook advances the id sequence of audited calls after a restore, so that no id is reused.
func RestoreHook(tx state.Tx) error {
	if tx.ClusterVersion() >= MinCommandVersion {
		state.IDRate.AdvanceAfterRestore(tx, sequenceKey, firstSequence)
	}
	return nil
}
