package audit

import "github.com/metasrv/metasrv/raftfsm/state"

// RestoreHook raises the next id of audited calls, so that no id is used again.
func RestoreHook(tx state.Tx) error {
	if tx.ClusterVersion() >= Since {
		state.IDs.Raise(tx, sequenceKey, firstSequence)
	}
	return nil
}
