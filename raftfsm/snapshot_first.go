package raftfsm

import (
	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// snapshotFirstBytes is the size of the checkpoint from which an empty member gets a snapshot, even
// if the log is complete. Executing the whole log takes several times the CPU and the disk writes.
const snapshotFirstBytes = 32 << 20

// snapshotFirstLog makes raft send a snapshot to an empty member, by hiding the first log entry as
// a compaction would.
type snapshotFirstLog struct {
	*logstore.Cache
	// enabled must be false on followers, which compare the entry with the leader's entry.
	enabled func() bool
}

// GetLog implements raft.LogStore.
func (l snapshotFirstLog) GetLog(index uint64, log *raft.Log) error {
	if index == 1 && l.enabled() {
		return raft.ErrLogNotFound
	}
	return l.Cache.GetLog(index, log)
}

// prefersSnapshot reports whether this member leads, and has a large checkpoint.
func (n *Node) prefersSnapshot() bool {
	return n.storage.store.IsLeading() && n.fsm.Checkpoints.Index() > 0 && n.fsm.Checkpoints.Size() >= snapshotFirstBytes
}
