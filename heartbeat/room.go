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
	// grownBytes is how much an existing record may always grow, so that a registered node can come
	// back.
	grownBytes = 1 << 10
	// roomPeriod is how long a count of the records is used.
	roomPeriod = time.Second
)

// room has the number and size of all node records, including the records admitted since the last
// count.
type room struct {
	mu           sync.Mutex
	counted      time.Time
	nodes, bytes int
}

// count counts the records again if the last count is too old. r.mu is held.
func (r *room) count(v state.View, now time.Time) {
	if !r.counted.IsZero() && now.Sub(r.counted) < roomPeriod {
		return
	}
	r.counted, r.nodes, r.bytes = now, 0, 0
	for _, value := range v.Ascend(NodePrefix, nodeEnd) {
		r.nodes++
		r.bytes += len(value)
	}
}

// admit returns ErrTooManyNodes if there is no room for a record of size bytes, which replaces the
// record before.
func (r *room) admit(v state.View, now time.Time, id metasrv.NodeID, before []byte, size int) error {
	grown, nodes := size-len(before), 0
	if before == nil {
		nodes = 1
	} else if grown <= grownBytes {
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
	r.room.mu.Lock()
	defer r.room.mu.Unlock()
	r.room.count(v, now)
	return r.room.nodes >= MaxNodes/2 || r.room.bytes >= MaxNodeBytes/2
}
