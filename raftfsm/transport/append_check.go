package transport

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// This file works around two replication bugs in raft v1.7.3. Both can lose acknowledged writes or
// apply uncommitted ones. The sender corrects its requests. The receiver checks them too, because
// the sender may run an older build during an upgrade.
//
//   - A follower commits up to the leader's commit index or the end of its own log, whichever is
//     lower (raft.go, appendEntries). But beyond the request's entries, its log may hold stale
//     entries of an earlier leader. capCommitIndex caps the commit index at the request's last
//     entry.
//   - A leader reads the entries of a request one by one (replication.go, setNewLogs). If a newer
//     leader overwrites the log meanwhile, the request mixes two logs. The term always changes
//     before the log, so the sender checks that its term is unchanged after reading all entries.

// ErrTermOver is returned for an outgoing request whose term is older than this member's current
// term.
var ErrTermOver = errors.New("not sent, because this member has entered a newer term")

// capCommitIndex caps the commit index in req at the last entry that req covers.
func capCommitIndex(req *raft.AppendEntriesRequest) {
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, req.PrevLogEntry+uint64(len(req.Entries)))
}

// checkAppendEntries validates an incoming AppendEntries request and caps its commit index. Indexes
// must be consecutive, and terms must neither decrease nor exceed the leader's term. Other request
// types pass unchanged.
func checkAppendEntries(rpc raft.RPC) error {
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		return nil
	}
	capCommitIndex(req)
	index, term := req.PrevLogEntry, req.PrevLogTerm
	for _, entry := range req.Entries {
		if entry.Index != index+1 || entry.Term < term || entry.Term > req.Term {
			return fmt.Errorf("refused a request of term %d with entries of two logs: entry %d of term %d follows entry %d of term %d",
				req.Term, entry.Index, entry.Term, index, term)
		}
		index, term = entry.Index, entry.Term
	}
	return nil
}
