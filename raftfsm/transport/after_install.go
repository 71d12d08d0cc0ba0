package transport

import (
	"cmp"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// After a snapshot install, a member's log starts after the snapshot. This file works around two
// related bugs in raft v1.7.3:
//
//   - Raft rejects entries whose predecessor is only in the snapshot (raft.go, appendEntries). The
//     leader then backtracks one entry per request, and finally sends another snapshot. A single
//     failed write or lost response after an install triggers this. skipLogMatchIfCompacted makes
//     raft accept the entries.
//   - Raft installs a delayed snapshot and deletes all later log entries (raft.go,
//     installSnapshot), although a commit may depend on them. isSnapshotRedundant detects such
//     redundant snapshots.

// skipLogMatchIfCompacted disables raft's log matching check for req if its PrevLogEntry is already
// applied and compacted on this member. That is safe, because applied entries are committed and so
// match every later leader's log.
func skipLogMatchIfCompacted(log *logstore.Store, req *raft.AppendEntriesRequest) {
	_, applied := log.StateIndexes()
	if req.PrevLogEntry == 0 || req.PrevLogEntry > applied {
		return
	}
	first, err := log.FirstIndex()
	if err != nil || 0 < first && first <= req.PrevLogEntry {
		return
	}
	begin := cmp.Or(first, applied+1)
	req.PrevLogEntry, req.PrevLogTerm = 0, 0
	req.Entries = slices.DeleteFunc(req.Entries, func(entry *raft.Log) bool { return entry.Index < begin })
}

// isSnapshotRedundant reports whether the snapshot in req is redundant, because this member's state
// or log already includes its last entry.
func isSnapshotRedundant(log *logstore.Store, req *raft.InstallSnapshotRequest) bool {
	if _, applied := log.StateIndexes(); req.LastLogIndex <= applied {
		return true
	}
	var last raft.Log
	return log.CapToDurable(req.LastLogIndex) == req.LastLogIndex && log.GetLog(req.LastLogIndex, &last) == nil && last.Term == req.LastLogTerm
}
