package watch

import (
	"iter"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// Shared has the data that all watches of a topic share.
type Shared[E any] struct {
	Listings Listings
	Cache    EventCache[E]
}

// Listings shares one list of the current state between watches of a topic that begin at about the
// same time. When a member restarts, all frontends ask for this list at once. Each page is encoded
// once.
type Listings struct {
	mu      sync.Mutex
	current *listing
}

// maxListingAge is how long a list accepts new readers. After it has read the list, a watch needs
// the later changes from the feed.
const maxListingAge = time.Second

// join returns a reader of the current list if the list is young, has its first page, and is at or
// after revision lowest. Otherwise it calls begin for a new list. The caller must close the reader.
func (l *Listings) join(lowest uint64, begin func() *listing) *listReader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &listReader{lists: l, list: l.current}
	if l.current == nil || l.current.revision < lowest || time.Since(l.current.began) > maxListingAge || !l.current.join(r) {
		r.list = begin()
		r.list.join(r)
		l.current = r.list
	}
	return r
}

// newListing returns a list of the state in view. A client can resume only after the last page.
func newListing[M, E any](t Topic[M, E], view state.View) *listing {
	next, stop := iter.Pull2(t.Initial(view))
	revision := view.Revision()
	var ahead *E
	produce := func() ([]byte, bool, error) {
		var events []E
		for size := 0; ; {
			e, err, ok := next()
			if err != nil {
				return nil, false, err
			}
			if ahead != nil {
				events = append(events, *ahead)
				size += t.Size(*ahead)
				ahead = nil
			}
			if !ok {
				page, err := t.encode(view, events, revision)
				return page, true, err
			}
			ahead = &e
			if size >= maxMessageBytes {
				page, err := t.encode(view, events, 0)
				return page, false, err
			}
		}
	}
	return &listing{
		revision: revision, began: time.Now(), produce: produce, stop: stop, restart: func() *listing { return newListing(t, view) },
		readers: map[*listReader]struct{}{}, dropped: make(chan struct{}),
	}
}

// encode returns an encoded message without its header.
func (t Topic[M, E]) encode(view state.View, events []E, revision uint64) ([]byte, error) {
	return proto.Marshal(any(t.Message(view, nil, events, revision)).(proto.Message))
}

// EventCache caches the events of the latest revisions for all watches of a topic.
type EventCache[E any] struct {
	mu     sync.Mutex
	latest [256]struct {
		number uint64
		events []E
	}
}

// Events returns the events of a revision. If they are not cached, it calls make. The caller must
// not modify the events.
func (m *EventCache[E]) Events(view state.View, r state.Revision, make func(state.View, state.Revision) ([]E, error)) ([]E, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	slot := &m.latest[r.Number%uint64(len(m.latest))]
	if slot.number != r.Number || r.Number == 0 {
		events, err := make(view, r)
		if err != nil {
			return nil, err
		}
		slot.number, slot.events = r.Number, events
	}
	return slot.events, nil
}
