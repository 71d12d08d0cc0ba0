package watch

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

const (
	// watchLagBytes is how many bytes of the state may change while a lagging client accepts no
	// message. It is less than the feed holds, so that the client can resume.
	watchLagBytes = 16 << 20
	// watchStallBytes is the same limit for a client that lacks more than watchLagBytes of changes.
	watchStallBytes = 4 << 20
	// watchSearchBytes is how many bytes of the state change between two searches for lagging
	// watchers.
	watchSearchBytes = 1 << 20
)

// Source is the member whose state is watched.
type Source interface {
	state.Feed
	state.Viewer
	// AwaitRevision waits a limited time until the state has a revision.
	AwaitRevision(ctx context.Context, revision uint64) (state.View, error)
	// CheckCurrent returns an error if the member has no contact with the metasrv leader.
	CheckCurrent(ctx context.Context) error
	// Go runs f in a goroutine for which the member's shutdown waits.
	Go(f func())
}

// Hub distributes the changes of the state to watchers. It reads each revision once, for all
// watchers. A watcher costs nothing while its keys don't change.
//
// A watcher is either synced or lagging. The hub puts changes into the queue of a synced watcher. A
// lagging watcher reads and filters the feed itself, until it has caught up with the hub. Each
// watcher begins as lagging, and lags again when its queue is full. So queues are bounded, and a
// slow watcher delays neither the hub nor other watchers. If the feed has forgotten changes that a
// lagging watcher needs, its watch ends.
type Hub struct {
	source Source

	mu       sync.Mutex
	watchers map[*watcher]struct{}
	// count is the number of watchers.
	count atomic.Int64
	index *watchIndex
	// next is the next revision to distribute.
	next uint64
	// done is the latest distributed revision. The synced watchers have all changes up to it in
	// their queues.
	done atomic.Uint64
	// changed counts the bytes of all distributed changes. searched is the value of changed at the
	// last search for lagging watchers.
	changed  atomic.Uint64
	searched uint64
	// marks has values of changed at earlier revisions, oldest first. It covers the revisions in
	// the feed.
	marks []revisionOffset
}

// revisionOffset has the value of hub.changed after a revision was distributed.
type revisionOffset struct{ revision, changed uint64 }

// NewHub returns a hub at the current revision. It distributes nothing before Run.
func NewHub(source Source) *Hub {
	revision := source.View().Revision()
	h := &Hub{source: source, watchers: make(map[*watcher]struct{}), index: newWatchIndex(), next: revision + 1, marks: []revisionOffset{{revision: revision}}}
	h.done.Store(revision)
	return h
}

// watch adds a watcher of the changes from a revision on. The caller must remove it.
func (h *Hub) watch(ranges []KeyRange, from uint64) *watcher { return h.watchIf(ranges, nil, from) }

// watchIf adds a watcher like watch, but only for changes for which filter returns true. The hub
// calls filter for each change in the ranges, so it must be fast.
func (h *Hub) watchIf(ranges []KeyRange, filter func(*state.Change) bool, from uint64) *watcher {
	w := &watcher{
		hub: h, ranges: ranges, filter: filter, next: from, lagging: true,
		wake: make(chan struct{}, 1), canceled: make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers[w] = struct{}{}
	h.count.Store(int64(len(h.watchers)))
	h.index.add(w)
	return w
}

func (h *Hub) remove(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.watchers, w)
	h.count.Store(int64(len(h.watchers)))
	h.index.remove(w)
}

// Run distributes changes until ctx ends.
func (h *Hub) Run(ctx context.Context) error {
	for {
		// Only this goroutine changes next, so it needs no lock here.
		revisions, err := h.source.Read(ctx, h.next)
		e, compacted := errors.AsType[*metasrv.Error](err)
		switch {
		case ctx.Err() != nil:
			return nil
		case compacted && errors.Is(err, metasrv.ErrCompacted):
			h.skipTo(e.Revision, err)
		case err != nil:
			return err
		default:
			h.dispatch(revisions)
		}
	}
}

// dispatch puts revisions into the queues of the watchers that they concern.
func (h *Hub) dispatch(revisions []state.Revision) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range revisions {
		h.dispatchOne(&revisions[i])
	}
	last := revisions[len(revisions)-1].Number
	h.cancelLagging(last)
	h.next = last + 1
	h.done.Store(last)
}

// dispatchOne distributes one revision. Each watcher gets all its changes of the revision together,
// because it must not see a part of a revision.
func (h *Hub) dispatchOne(r *state.Revision) {
	var concerned []*watcher
	size := 0
	for i := range r.Changes {
		size += r.Changes[i].Size()
		var one []state.Change
		h.index.find(r.Changes[i].Key, func(w *watcher) {
			if !w.wants(&r.Changes[i]) {
				return
			}
			if w.collected == nil {
				concerned = append(concerned, w)
				// Most revisions have one change, which all watchers share. The change is copied,
				// because r.Changes is a part of a larger slice with all changes of a log entry. A
				// slow watcher would keep that slice in memory.
				if one == nil {
					one = []state.Change{r.Changes[i]}
				}
				w.collected = one[:1:1]
				return
			}
			w.collected = append(w.collected, r.Changes[i])
		})
	}
	h.changed.Add(uint64(size))
	for _, w := range concerned {
		w.push(state.Revision{Number: r.Number, Changes: w.collected})
		w.collected = nil
	}
}

// skipTo continues with a later revision. This happens if the state was replaced, or if changes
// came faster than the hub could distribute them.
func (h *Hub) skipTo(revision uint64, reason error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.watchers {
		w.mu.Lock()
		if w.next < revision {
			w.cancel(reason)
		}
		w.mu.Unlock()
	}
	h.next = revision
	h.marks = []revisionOffset{{revision - 1, h.changed.Load()}}
	h.done.Store(revision - 1)
}

// cancelLagging ends two kinds of lagging watches. The first kind needs changes that the feed has
// forgotten. In the second kind, the client accepts no message while much changes. That kind ends
// early, while the client can still resume. Both kinds wait for their clients, and would not notice
// the problem themselves. last is the latest distributed revision.
func (h *Hub) cancelLagging(last uint64) {
	changed := h.changed.Load()
	if changed-h.searched < watchSearchBytes {
		return
	}
	h.searched = changed
	oldest, _ := h.source.Remembered()
	for len(h.marks) > 1 && h.marks[1].revision < oldest {
		h.marks = h.marks[1:]
	}
	h.marks = append(h.marks, revisionOffset{last, changed})
	for w := range h.watchers {
		stalled := h.stalled(w, changed)
		w.mu.Lock()
		if w.lagging && (stalled || w.next < oldest) {
			w.cancel(w.errSlow("the member is at revision %d", last))
		}
		w.mu.Unlock()
	}
}

// stalled reports whether the feed may soon forget changes that a watcher needs, because its client
// accepts no message. A slow client that still accepts messages may be far behind.
func (h *Hub) stalled(w *watcher, changed uint64) bool {
	began := w.sending.Load()
	if began == 0 {
		return false
	}
	meanwhile := changed - (began - 1)
	return meanwhile > watchLagBytes || meanwhile > watchStallBytes && h.changedSince(w.resume.Load(), changed) > watchLagBytes
}

// changedSince returns about how many bytes have changed since a revision. The result may be too
// high, but not too low.
func (h *Hub) changedSince(revision, changed uint64) uint64 {
	since := h.marks[0].changed
	for _, m := range h.marks {
		if m.revision >= revision {
			break
		}
		since = m.changed
	}
	return changed - since
}

// Stats describes the progress of a hub.
type Stats struct {
	// Revision is the latest distributed revision.
	Revision uint64
	// Watchers counts the watchers that the hub has not canceled.
	Watchers int
	// Behind counts the watchers that have changes to read, and don't wait for their client.
	Behind int
}

// Stats returns the progress of the hub.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	stats := Stats{Revision: h.done.Load()}
	for w := range h.watchers {
		w.mu.Lock()
		if w.err == nil {
			stats.Watchers++
			if (w.lagging || len(w.queue) > 0) && w.sending.Load() == 0 {
				stats.Behind++
			}
		}
		w.mu.Unlock()
	}
	return stats
}
