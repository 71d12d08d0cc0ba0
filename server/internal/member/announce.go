package member

import (
	"hash/fnv"
	"sync"
	"sync/atomic"
)

// membershipAnnouncer notifies clients of membership changes. Every response carries a hash of the
// member addresses, and a new hash is pushed on heartbeat streams. This lets a node with a single
// endpoint discover the other members before that endpoint fails.
type membershipAnnouncer struct {
	digest atomic.Uint32

	mu sync.Mutex
	// changed is closed when digest changes. It is nil while nobody waits.
	changed chan struct{}
}

// AnnounceMembers recomputes the hash of the member list, and signals MembersChanged if it differs.
func (m *Member) AnnounceMembers() {
	a := &m.announcer
	a.mu.Lock()
	defer a.mu.Unlock()
	h := fnv.New32a()
	for _, other := range m.Members() {
		_, _ = h.Write([]byte(other.Record.GetId() + "=" + other.Record.GetGrpcAddr() + ",")) // never fails
	}
	if digest := h.Sum32() | 1; a.digest.Swap(digest) != digest && a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// MembersChanged returns a channel that is closed on the next change of the member list.
func (m *Member) MembersChanged() <-chan struct{} {
	a := &m.announcer
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}
