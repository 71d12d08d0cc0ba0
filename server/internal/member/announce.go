package member

import (
	"hash/fnv"
	"sync"
	"sync/atomic"
)

// announcer tells clients that the members have changed. Each response has the digest of their
// addresses, and heartbeat streams get a response as soon as it changes. Otherwise a node that
// knows only one member would never find the others after that member has failed.
type announcer struct {
	digest atomic.Uint32

	mu sync.Mutex
	// changed is closed when digest changes. It is nil while nobody waits.
	changed chan struct{}
}

// AnnounceMembers updates the digest of the members.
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

// MembersChanged returns a channel that is closed when the digest of the members changes.
func (m *Member) MembersChanged() <-chan struct{} {
	a := &m.announcer
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}
