package transport

import (
	"sync"
)

// commitFeed passes the announced commit index to the open pipelines.
type commitFeed struct {
	mu          sync.Mutex
	index       uint64
	subscribers map[chan<- struct{}]struct{}
}

// AnnounceCommit tells the voting followers that the log is committed up to index, unless an append
// has told them already. Raft would tell them with the next entry, or after 50 to 100 ms.
func (t *Transport) AnnounceCommit(index uint64) {
	f := &t.commits
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index = max(f.index, index)
	for changed := range f.subscribers {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
}

func (f *commitFeed) latest() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.index
}

func (f *commitFeed) subscribe(changed chan<- struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.subscribers == nil {
		f.subscribers = make(map[chan<- struct{}]struct{})
	}
	f.subscribers[changed] = struct{}{}
}

func (f *commitFeed) unsubscribe(changed chan<- struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, changed)
}
