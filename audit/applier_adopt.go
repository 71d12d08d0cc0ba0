package audit

import "github.com/metasrv/metasrv/raftfsm/state"

// Adopt raises the next id of audited calls, so that no id is used again.
func Adopt(tx state.Tx) error {
	if tx.ClusterVersion() >= Since {
		state.IDs.Raise(tx, sequenceKey, firstSequence)
	}
	return nil
}
