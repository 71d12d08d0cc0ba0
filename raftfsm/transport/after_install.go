package transport

import (
	"cmp"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// The log of a member begins after the snapshot that the member has installed. Raft v1.7.3 makes
// two mistakes in this case, so this file checks two kinds of requests before raft gets them:
//
//   - Raft refuses entries whose predecessor is only in the snapshot, not in the log (raft.go,
//     appendEntries). The metasrv leader then goes back through its own log, one entry per request,
//     and sends another snapshot. One failed write after an install causes this, and so does one
//     lost response. skipAppliedPrev makes raft accept the entries.
//   - Raft installs a snapshot that arrives late, and drops all later entries from its log. This
//     member has acknowledged these entries, and a majority may need them (raft.go,
//     installSnapshot). hasSnapshot recognizes a snapshot that this member does not need.

// skipAppliedPrev rewrites a request whose previous entry this member has executed and dropped from
// its log. Executed entries are committed, so the log of every later metasrv leader has the same
// entries up to there. Raft need not compare the previous entry.
func skipAppliedPrev(log *logstore.Store, req *raft.AppendEntriesRequest) {
	_, applied := log.Kept()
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

// hasSnapshot reports whether the state or the log of this member already has everything that a
// snapshot has.
func hasSnapshot(log *logstore.Store, req *raft.InstallSnapshotRequest) bool {
	if _, applied := log.Kept(); req.LastLogIndex <= applied {
		return true
	}
	var last raft.Log
	return log.Durable(req.LastLogIndex) == req.LastLogIndex && log.GetLog(req.LastLogIndex, &last) == nil && last.Term == req.LastLogTerm
}
