package heartbeat

import (
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// Limits for the registrations of nodes. A cluster of 1,000 datanodes and 1,000 frontends has 2,000
// nodes with a few hundred bytes each. Processes that choose a new id at each start leave
// registrations behind until these are forgotten.
const (
	MaxNodes     = 20_000
	MaxNodeBytes = 64 << 20
	// freeGrowthBytes is how much an existing record may always grow, so that a registered node can
	// come back.
	freeGrowthBytes = 1 << 10
	// recountInterval is how long the count of the records is cached.
	recountInterval = time.Second
)

// registrationQuota enforces MaxNodes and MaxNodeBytes. It counts the stored node records, plus the
// records admitted since the last count.
type registrationQuota struct {
	mu           sync.Mutex
	counted      time.Time
	nodes, bytes int
}

// count counts the records again if the last count is too old. r.mu is held.
func (r *registrationQuota) count(v state.View, now time.Time) {
	if !r.counted.IsZero() && now.Sub(r.counted) < recountInterval {
		return
	}
	r.counted, r.nodes, r.bytes = now, 0, 0
	for _, value := range v.Ascend(NodePrefix, nodeEnd) {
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
	} else if grown <= freeGrowthBytes {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.count(v, now)
	if r.nodes+nodes > MaxNodes || r.bytes+grown > MaxNodeBytes {
		return metasrv.ErrTooManyNodes.With("node %d can't register: %d nodes with %d KiB are registered, and at most %d nodes with %d KiB are allowed. "+
			"Remove nodes that are gone: metactl node remove. Nodes without replicas are removed when they have been silent for some minutes",
			id, r.nodes, r.bytes>>10, MaxNodes, MaxNodeBytes>>10)
	}
	r.nodes += nodes
	r.bytes += grown
	return nil
}

// IsCrowded implements [Tracker.IsCrowded].
func (r *registrar) IsCrowded(v state.View, now time.Time) bool {
	r.quota.mu.Lock()
	defer r.quota.mu.Unlock()
	r.quota.count(v, now)
	return r.quota.nodes >= MaxNodes/2 || r.quota.bytes >= MaxNodeBytes/2
}
