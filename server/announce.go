package server

import (
	"hash/fnv"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv/raftfsm"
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

// update sets the digest to that of the members.
func (a *announcer) update(members func() []raftfsm.Member) {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := fnv.New32a()
	for _, m := range members() {
		_, _ = h.Write([]byte(m.Record.GetId() + "=" + m.Record.GetGrpcAddr() + ",")) // never fails
	}
	if digest := h.Sum32() | 1; a.digest.Swap(digest) != digest && a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// next returns a channel that is closed at the next change.
func (a *announcer) next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}
