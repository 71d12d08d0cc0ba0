package raftfsm

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// Raft limits its log by the number of entries. Under load, an entry has the commands of hundreds
// of clients, and at other times the command of one. So keepLog adjusts the number to the size of
// the entries, and the size of the log stays limited.

// retentionPeriod is the time between two adjustments.
const retentionPeriod = 5 * time.Second

// keepLog adjusts how many entries stay in the log, until ctx ends.
func (n *Node) keepLog(ctx context.Context) {
	if n.cfg.Log.Bytes == 0 {
		return
	}
	ticker := time.NewTicker(retentionPeriod)
	defer ticker.Stop()
	index, bytes := n.fsm.Applied.Index(), n.fsm.EntryBytes()
	var usual uint64
	trailing := n.cfg.Log.Trailing
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		nowIndex, nowBytes := n.fsm.Applied.Index(), n.fsm.EntryBytes()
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
		most, threshold := n.cfg.Log.ForSize(usual)
		if most < trailing/4*5 && most > trailing/5*4 { // almost the current number
			continue
		}
		trailing = most
		n.reload(func(c *raft.ReloadableConfig) { c.TrailingLogs, c.SnapshotThreshold = most, threshold })
	}
}
