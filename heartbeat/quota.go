package heartbeat

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Limits on the number and total size of node registrations. A record typically takes a few hundred
// bytes. The limits guard against processes that pick a new id at each start, and leave stale
// registrations behind.
const (
	MaxNodes     = 20_000
	MaxNodeBytes = 64 << 20
	// quotaExemptGrowthBytes is how much an existing node record may grow without a quota check, so
	// that a known node can always re-register.
	quotaExemptGrowthBytes = 1 << 10
	// quotaRecountInterval is how long the count of the records is cached.
	quotaRecountInterval = time.Second
)

// registrationQuota enforces MaxNodes and MaxNodeBytes. It counts the stored node records, plus the
// records admitted since the last count.
type registrationQuota struct {
	mu           sync.Mutex
	countedAt    time.Time
	nodes, bytes int
}

// refreshUsage refreshes the number and total size of node records, at most once per
// quotaRecountInterval. r.mu is held.
func (r *registrationQuota) refreshUsage(v state.View, now time.Time) {
	if !r.countedAt.IsZero() && now.Sub(r.countedAt) < quotaRecountInterval {
		return
	}
	r.countedAt, r.nodes, r.bytes = now, 0, 0
	for _, value := range v.Ascend(NodePrefix, nodeKeyRangeEnd) {
		r.nodes++
		r.bytes += len(value)
	}
}

// admit returns ErrTooManyNodes if a record of size bytes would exceed the quota. before is the
// record that it replaces, or nil.
func (r *registrationQuota) admit(v state.View, now time.Time, id metasrv.NodeID, before []byte, size int) error {
	grown, nodes := size-len(before), 0
	if before == nil {
		nodes = 1
	} else if grown <= quotaExemptGrowthBytes {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refreshUsage(v, now)
	if r.nodes+nodes > MaxNodes || r.bytes+grown > MaxNodeBytes {
		return metasrv.ErrTooManyNodes.With("node %d can't register: %d nodes with %d KiB are registered, and at most %d nodes with %d KiB are allowed. "+
			"Remove nodes that are gone: metactl node remove. Nodes without replicas are removed when they have been silent for some minutes",
			id, r.nodes, r.bytes>>10, MaxNodes, MaxNodeBytes>>10)
	}
	r.nodes += nodes
	r.bytes += grown
	return nil
}

// IsNodeQuotaHalfUsed implements [Tracker.IsNodeQuotaHalfUsed].
func (r *registrar) IsNodeQuotaHalfUsed(v state.View, now time.Time) bool {
	r.quota.mu.Lock()
	defer r.quota.mu.Unlock()
	r.quota.refreshUsage(v, now)
	return r.quota.nodes >= MaxNodes/2 || r.quota.bytes >= MaxNodeBytes/2
}
