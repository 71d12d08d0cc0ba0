package transport

import "github.com/hashicorp/raft"

// Size limits for an AppendEntries request.
const (
	// MaxAppendEntries is the maximum number of entries that raft reads for a request. It is low,
	// because raft reads them whatever their size.
	MaxAppendEntries = 32
	// MaxAppendBytes is the maximum total size of the entries in a request, unless there is only
	// one entry. Writing a larger request could exceed the receiver's disk timeout.
	MaxAppendBytes = 8 << 20
	// The transport adds entries of a backlog to a request until it has fillEntries or fillBytes.
	// Otherwise a far or slow follower could not keep up with many small entries. A request of
	// fillBytes must pass a very slow link within its timeout.
	fillEntries, fillBytes = 1024, 128 << 10
)

// fitEntries shortens or extends the entries that raft has put into req. Raft resumes after the
// last entry in req. fitEntries reports whether further entries may be waiting.
func (t *Transport) fitEntries(req *raft.AppendEntriesRequest) (hasMore bool) {
	if truncateToMaxBytes(req) {
		return true
	}
	return len(req.Entries) == MaxAppendEntries && t.fill(req)
}

// truncateToMaxBytes truncates req.Entries to MaxAppendBytes, keeping at least one entry. It
// reports whether it has removed any.
func truncateToMaxBytes(req *raft.AppendEntriesRequest) bool {
	bytes := 0
	for i, entry := range req.Entries {
		if bytes += len(entry.Data); i > 0 && bytes > MaxAppendBytes {
			req.Entries = req.Entries[:i]
			return true
		}
	}
	return false
}

// fill appends the next entries of the log to req. It reports whether a limit has stopped it.
func (t *Transport) fill(req *raft.AppendEntriesRequest) (hasMore bool) {
	last, err := t.log.LastIndex()
	if err != nil {
		return false
	}
	bytes := dataBytes(req.Entries)
	for index := req.PrevLogEntry + uint64(len(req.Entries)) + 1; index <= last; index++ {
		if len(req.Entries) >= fillEntries || bytes >= fillBytes {
			return true
		}
		entry := new(raft.Log)
		if t.log.GetLog(index, entry) != nil {
			return false // raft handles a compacted log itself
		}
		req.Entries = append(req.Entries, entry)
		bytes += len(entry.Data)
	}
	return false
}

// successorOf returns a request without entries that continues req.
func successorOf(req *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *req
	next.Entries = nil
	if n := len(req.Entries); n > 0 {
		next.PrevLogEntry = req.Entries[n-1].Index
		next.PrevLogTerm = req.Entries[n-1].Term
	}
	return next
}

func dataBytes(entries []*raft.Log) (bytes int) {
	for _, entry := range entries {
		bytes += len(entry.Data)
	}
	return bytes
}
