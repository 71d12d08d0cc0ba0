package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// Raft limits its log by the number of entries. Under load, an entry has the commands of hundreds
// of clients, and at other times the command of one. So logRetention adjusts the number to the size
// of the entries, and the size of the log stays limited.

// retentionPeriod is the time between two adjustments.
const retentionPeriod = 5 * time.Second

// logRetention limits the size of the raft log.
type logRetention struct {
	limits logstore.Retention
	fsm    *fsm.FSM
	group  *raftGroup
}

// run adjusts how many entries stay in the log, until ctx ends.
func (lr *logRetention) run(ctx context.Context) {
	if lr.limits.Bytes == 0 {
		return
	}
	ticker := time.NewTicker(retentionPeriod)
	defer ticker.Stop()
	index, bytes := lr.fsm.Applied.Index(), lr.fsm.EntryBytes()
	var usual uint64
	trailing := lr.limits.Trailing
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		nowIndex, nowBytes := lr.fsm.Applied.Index(), lr.fsm.EntryBytes()
		entries, written := nowIndex-index, nowBytes-bytes
		index, bytes = nowIndex, nowBytes
		if entries == 0 || written == 0 {
			continue
		}
		size := written / entries
		if usual == 0 {
			usual = size
		}
		usual = (3*usual + size) / 4
		maxEntries, threshold := lr.limits.ForSize(usual)
		if maxEntries < trailing/4*5 && maxEntries > trailing/5*4 { // almost the current number
			continue
		}
		trailing = maxEntries
		lr.group.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs, c.SnapshotThreshold = maxEntries, threshold })
	}
}
