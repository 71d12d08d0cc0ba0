package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/metasrv/metasrv/raftfsm/internal/fsm"
	"github.com/metasrv/metasrv/raftfsm/logstore"
)

// Raft limits its log by entry count, but an entry can hold one command or hundreds. To bound the
// log's size in bytes, logRetention adapts the count to the average entry size.

// retentionAdjustInterval is how often the number of retained log entries is adjusted.
const retentionAdjustInterval = 5 * time.Second

// logRetention limits the size of the raft log.
type logRetention struct {
	limits logstore.Retention
	fsm    *fsm.FSM
	group  *raftGroup
}

// run adapts the number of retained log entries to their average size, until ctx is done.
func (lr *logRetention) run(ctx context.Context) {
	if lr.limits.Bytes == 0 {
		return
	}
	ticker := time.NewTicker(retentionAdjustInterval)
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
		if maxEntries < trailing/4*5 && maxEntries > trailing/5*4 { // ignore small changes
			continue
		}
		trailing = maxEntries
		lr.group.reloadConfig(func(c *raft.ReloadableConfig) { c.TrailingLogs, c.SnapshotThreshold = maxEntries, threshold })
	}
}
