package lock

import "github.com/metasrv/metasrv/raftfsm/state"

// Adopt removes all holders and claims, because they may have changed since the state was copied.
// It also raises the next holder id, so that no id is used again. The adoption of the state raises
// its revision, and so the fencing tokens.
func Adopt(tx state.Tx) error {
	for _, prefix := range []string{LockPrefix, ElectionPrefix, HolderPrefix} {
		for key := range tx.Ascend(prefix, end(prefix)) {
			tx.Delete(key)
		}
	}
	putCount(tx, 0)
	state.IDs.Raise(tx, holderSequenceKey, 1)
	return nil
}
