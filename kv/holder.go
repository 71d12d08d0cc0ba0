package kv

import (
	"slices"

	"github.com/metasrv/metasrv/lock"
	storagepb "github.com/metasrv/metasrv/proto/metasrv/storage/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// changeHolder moves a key from one holder to another. 0 means no holder.
func changeHolder(tx state.Tx, stateKey string, from, to uint64) error {
	if from == to {
		return nil
	}
	if lock.Detach(tx, from, stateKey); to == 0 {
		return nil
	}
	return lock.Attach(tx, to, stateKey)
}

// deleteKey deletes a key, so that the end of its holder spares a later key of the same name.
func deleteKey(tx state.Tx, stateKey string, holder uint64) {
	lock.Detach(tx, holder, stateKey)
	tx.Delete(stateKey)
}

// minVersionForHolder returns the minimum command version for cmd, or 0 if any version works.
func minVersionForHolder[C interface{ GetHolder() uint64 }](cmd C) uint32 {
	if cmd.GetHolder() != 0 {
		return lock.AttachSince
	}
	return 0
}

func minVersionForBatch(cmd *storagepb.BatchPut) uint32 {
	version := minVersionForHolder(cmd)
	for _, pair := range cmd.GetPairs() {
		version = max(version, minVersionForHolder(pair))
	}
	return version
}

func minVersionForTxn(cmd *storagepb.Txn) uint32 {
	comparesHolder := func(c *metasrvpb.Compare) bool {
		_, is := c.GetTarget().(*metasrvpb.Compare_Holder)
		return is
	}
	hasHolder := func(op *storagepb.TxnOp) bool { return op.GetPut().GetHolder() != 0 }
	if slices.ContainsFunc(cmd.GetCompares(), comparesHolder) || slices.ContainsFunc(cmd.GetSuccess(), hasHolder) || slices.ContainsFunc(cmd.GetFailure(), hasHolder) {
		return lock.AttachSince
	}
	return 0
}
