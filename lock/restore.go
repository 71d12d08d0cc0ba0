package lock

import "github.com/metasrv/metasrv/raftfsm/state"

// RestoreHook removes all holders with their claims and keys, because they may have changed since
// the backup. It also raises the next holder id, so that no id is reused. Fencing tokens stay
// monotonic, because the restore raises the revision.
func RestoreHook(tx state.Tx) error {
	for _, prefix := range []string{LockPrefix, ElectionPrefix, HolderPrefix} {
		for key := range tx.Ascend(prefix, prefixEnd(prefix)) {
			tx.Delete(key)
		}
	}
	deleteAttachedKeys(tx, attachedPrefix)
	putHolderCount(tx, 0)
	state.IDRate.AdvanceAfterRestore(tx, holderSequenceKey, 1)
	return nil
}
