package watch

import (
	"iter"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// TopicCaches holds the caches that all watches of one topic share.
type TopicCaches[E any] struct {
	Listings SharedListingCache
	Cache    EventCache[E]
}

// SharedListingCache lets watches that start at about the same time share one encoding of the
// initial state. This matters after a member restart, when all frontends reconnect at once.
type SharedListingCache struct {
	mu      sync.Mutex
	current *sharedListing
}

// maxListingAge is how long a listing accepts new readers. It is short, because each reader must
// then catch up on all later changes from the feed.
const maxListingAge = time.Second

// newReader returns a reader, which the caller must close. It reuses the current listing if the
// listing is recent, still buffers its first page, and is at minRevision or later. Otherwise it
// calls create for a new listing.
func (l *SharedListingCache) newReader(minRevision uint64, create func() *sharedListing) *listingReader {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := &listingReader{lists: l, list: l.current}
	if l.current == nil || l.current.revision < minRevision || time.Since(l.current.createdAt) > maxListingAge || !l.current.addReader(r) {
		r.list = create()
		r.list.addReader(r)
		l.current = r.list
	}
	return r
}

// newSharedListing returns a listing of t's initial events in view. Only the last page carries a
// resume revision.
func newSharedListing[M, E any](t Topic[M, E], view state.View) *sharedListing {
	next, stop := iter.Pull2(t.InitialEvents(view))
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
				size += t.EventSize(*ahead)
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
	return &sharedListing{
		revision: revision, createdAt: time.Now(), produce: produce, stop: stop, restart: func() *sharedListing { return newSharedListing(t, view) },
		readers: map[*listingReader]struct{}{}, dropped: make(chan struct{}),
	}
}

// encode returns an encoded message without its header.
func (t Topic[M, E]) encode(view state.View, events []E, revision uint64) ([]byte, error) {
	return proto.Marshal(any(t.NewMessage(view, nil, events, revision)).(proto.Message))
}

// maxEventAge is how long an EventCache keeps events. Watches read a revision at about the same
// time, and an event can be as large as the whole route of a table.
const maxEventAge = 10 * time.Second

// EventCache caches the events of the latest revisions for all watches of a topic.
type EventCache[E any] struct {
	mu     sync.Mutex
	latest [256]struct {
		number uint64
		events []E
	}
	// expiring is true while a call of expire is scheduled.
	expiring bool
}

// Events returns the cached events of r, computing them with the given function on a miss. The
// caller must not modify the events.
func (m *EventCache[E]) Events(view state.View, r state.Revision, compute func(state.View, state.Revision) ([]E, error)) ([]E, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	slot := &m.latest[r.Number%uint64(len(m.latest))]
	if slot.number != r.Number || r.Number == 0 {
		events, err := compute(view, r)
		if err != nil {
			return nil, err
		}
		slot.number, slot.events = r.Number, events
	}
	if !m.expiring {
		m.expiring = true
		time.AfterFunc(maxEventAge, m.expire)
	}
	return slot.events, nil
}

// expire empties the cache.
func (m *EventCache[E]) expire() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.latest[:])
	m.expiring = false
}
