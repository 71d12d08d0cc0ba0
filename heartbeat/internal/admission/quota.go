package admission

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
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

// Quota enforces MaxNodes and MaxNodeBytes. It counts the stored node records, plus the
// records admitted since the last count.
type Quota struct {
	mu           sync.Mutex
	countedAt    time.Time
	nodes, bytes int
}

// refreshUsage refreshes the number and total size of node records, at most once per
// quotaRecountInterval. r.mu is held.
func (r *Quota) refreshUsage(v state.View, now time.Time) {
	if !r.countedAt.IsZero() && now.Sub(r.countedAt) < quotaRecountInterval {
		return
	}
	r.countedAt, r.nodes, r.bytes = now, 0, 0
	for _, value := range v.Ascend(registry.NodePrefix, registry.NodeKeyRangeEnd) {
		r.nodes++
		r.bytes += len(value)
	}
}

// Admit returns ErrTooManyNodes if a record of size bytes would exceed the quota. before is the
// record that it replaces, or nil.
func (r *Quota) Admit(v state.View, now time.Time, id metasrv.NodeID, before []byte, size int) error {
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

// IsNodeQuotaHalfUsed implements heartbeat.Tracker.IsNodeQuotaHalfUsed.
func (r *Registrar) IsNodeQuotaHalfUsed(v state.View, now time.Time) bool {
	r.Quota.mu.Lock()
	defer r.Quota.mu.Unlock()
	r.Quota.refreshUsage(v, now)
	return r.Quota.nodes >= MaxNodes/2 || r.Quota.bytes >= MaxNodeBytes/2
}
