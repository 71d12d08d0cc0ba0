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
	// maxLagBytes limits the bytes of changes that may be dispatched while one send to a lagging
	// watcher is blocked. Above it, the watch is cancelled. The limit is below the change feed's
	// capacity, so that the client can still resume.
	maxLagBytes = 16 << 20
	// maxStallBytes replaces maxLagBytes as a stricter limit for blocked sends, if the client is
	// already more than maxLagBytes behind.
	maxStallBytes = 4 << 20
	// lagCheckIntervalBytes is how many bytes of changes are dispatched between checks for lagging
	// watchers.
	lagCheckIntervalBytes = 1 << 20
)

// Source provides the state and the change feed to watch. See member.Member.
type Source interface {
	state.Feed
	state.Viewer
	// AwaitRevision waits, with a timeout, until the state reaches revision.
	AwaitRevision(ctx context.Context, revision uint64) (state.View, error)
	// CheckUpToDate returns an error if the member has no contact with the metasrv leader.
	CheckUpToDate(ctx context.Context) error
	// Go runs f in a goroutine that the member waits for at shutdown.
	Go(f func())
}

// Hub reads each revision from the change feed once and fans it out to the watchers. A watcher
// costs nothing while its keys don't change.
//
// A watcher is either synced or lagging. The hub pushes changes into a synced watcher's queue. A
// lagging watcher reads the feed itself until it has caught up. Watchers start as lagging, and fall
// back to lagging when their queue is full. This bounds the queues and keeps a slow watcher from
// delaying others. A watch is cancelled if the changes that it needs have been compacted.
type Hub struct {
	source Source

	mu       sync.Mutex
	watchers map[*watcher]struct{}
	// watcherCount mirrors len(watchers) for lock-free reads.
	watcherCount atomic.Int64
	index        *watchIndex
	// nextRevision is the next revision to dispatch.
	nextRevision uint64
	// dispatchedRevision is the latest dispatched revision. All changes up to it have been queued
	// for the synced watchers.
	dispatchedRevision atomic.Uint64
	// dispatchedBytes is the total size of all dispatched changes. bytesAtLagCheck is that total at
	// the last check for lagging watchers.
	dispatchedBytes atomic.Uint64
	bytesAtLagCheck uint64
	// revisionOffsets samples the dispatched byte total at past revisions, oldest first. It spans
	// the revisions still in the feed.
	revisionOffsets []revisionByteOffset
}

// revisionByteOffset records the total bytes dispatched up to and including a revision.
type revisionByteOffset struct{ revision, dispatchedBytes uint64 }

// NewHub returns a hub that starts at the current revision. Call Run to start dispatching.
func NewHub(source Source) *Hub {
	revision := source.View().Revision()
	h := &Hub{source: source, watchers: make(map[*watcher]struct{}), index: newWatchIndex(), nextRevision: revision + 1, revisionOffsets: []revisionByteOffset{{revision: revision}}}
	h.dispatchedRevision.Store(revision)
	return h
}

// addWatcher registers a watcher for ranges, starting at the given revision. The caller must remove
// the watcher.
func (h *Hub) addWatcher(ranges []KeyRange, from uint64) *watcher {
	return h.addFilteredWatcher(ranges, nil, from)
}

// addFilteredWatcher registers a watcher that only receives the changes that filter accepts. filter
// must be fast, because the hub calls it for every change in ranges.
func (h *Hub) addFilteredWatcher(ranges []KeyRange, filter func(*state.Change) bool, from uint64) *watcher {
	w := &watcher{
		hub: h, ranges: ranges, filter: filter, nextRevision: from, lagging: true,
		wake: make(chan struct{}, 1), canceled: make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers[w] = struct{}{}
	h.watcherCount.Store(int64(len(h.watchers)))
	h.index.add(w)
	return w
}

func (h *Hub) removeWatcher(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.watchers, w)
	h.watcherCount.Store(int64(len(h.watchers)))
	h.index.remove(w)
}

// Run dispatches changes to the watchers until ctx is done.
func (h *Hub) Run(ctx context.Context) error {
	for {
		// Reading the next revision needs no lock, because only this goroutine writes it.
		revisions, err := h.source.Read(ctx, h.nextRevision)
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

// dispatch enqueues revisions for the matching watchers.
func (h *Hub) dispatch(revisions []state.Revision) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range revisions {
		h.dispatchRevision(&revisions[i])
	}
	last := revisions[len(revisions)-1].Number
	h.cancelLaggingWatchers(last)
	h.nextRevision = last + 1
	h.dispatchedRevision.Store(last)
}

// dispatchRevision enqueues r for the matching watchers. Each watcher receives its changes as one
// unit, so that it never sees a partial revision.
func (h *Hub) dispatchRevision(r *state.Revision) {
	var concerned []*watcher
	size := 0
	for i := range r.Changes {
		size += r.Changes[i].Size()
		var one []state.Change
		h.index.find(r.Changes[i].Key, func(w *watcher) {
			if !w.passesFilter(&r.Changes[i]) {
				return
			}
			if w.collected == nil {
				concerned = append(concerned, w)
				// Copy the change. r.Changes shares its backing array with the rest of the log
				// entry, and a slow watcher would pin that whole array in memory. One copy serves
				// all watchers, since most revisions have only one change.
				if one == nil {
					one = []state.Change{r.Changes[i]}
				}
				w.collected = one[:1:1]
				return
			}
			w.collected = append(w.collected, r.Changes[i])
		})
	}
	h.dispatchedBytes.Add(uint64(size))
	for _, w := range concerned {
		w.push(state.Revision{Number: r.Number, Changes: w.collected})
		w.collected = nil
	}
}

// skipTo advances the hub to revision and cancels the watchers that need earlier changes. The feed
// has such a gap after a snapshot install, or if the hub fell too far behind.
func (h *Hub) skipTo(revision uint64, reason error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.watchers {
		w.mu.Lock()
		if w.nextRevision < revision {
			w.cancel(reason)
		}
		w.mu.Unlock()
	}
	h.nextRevision = revision
	h.revisionOffsets = []revisionByteOffset{{revision - 1, h.dispatchedBytes.Load()}}
	h.dispatchedRevision.Store(revision - 1)
}

// cancelLaggingWatchers cancels lagging watchers whose next revision is compacted or whose client
// has stalled. Stalled clients are cut off early, while they can still resume. The watchers can't
// cancel themselves, because they are blocked in a send.
func (h *Hub) cancelLaggingWatchers(latestRevision uint64) {
	totalBytes := h.dispatchedBytes.Load()
	if totalBytes-h.bytesAtLagCheck < lagCheckIntervalBytes {
		return
	}
	h.bytesAtLagCheck = totalBytes
	oldest, _ := h.source.Remembered()
	for len(h.revisionOffsets) > 1 && h.revisionOffsets[1].revision < oldest {
		h.revisionOffsets = h.revisionOffsets[1:]
	}
	h.revisionOffsets = append(h.revisionOffsets, revisionByteOffset{latestRevision, totalBytes})
	for w := range h.watchers {
		stalled := h.isStalled(w, totalBytes)
		w.mu.Lock()
		if w.lagging && (stalled || w.nextRevision < oldest) {
			w.cancel(w.slowWatcherError("the member is at revision %d", latestRevision))
		}
		w.mu.Unlock()
	}
}

// isStalled reports whether w has been blocked in one send so long that its pending changes may
// soon be compacted. A slow client that keeps accepting messages is not stalled, even if it is far
// behind.
func (h *Hub) isStalled(w *watcher, totalBytes uint64) bool {
	began := w.sendStartOffset.Load()
	if began == 0 {
		return false
	}
	meanwhile := totalBytes - (began - 1)
	return meanwhile > maxLagBytes || meanwhile > maxStallBytes && h.bytesSince(w.resumeRevision.Load(), totalBytes) > maxLagBytes
}

// bytesSince returns an upper bound for the bytes dispatched since revision. totalBytes is the
// current value of h.dispatchedBytes.
func (h *Hub) bytesSince(revision, totalBytes uint64) uint64 {
	since := h.revisionOffsets[0].dispatchedBytes
	for _, m := range h.revisionOffsets {
		if m.revision >= revision {
			break
		}
		since = m.dispatchedBytes
	}
	return totalBytes - since
}

// Stats describes the progress of a hub.
type Stats struct {
	// Revision is the latest dispatched revision.
	Revision uint64
	// Watchers counts the watchers that the hub has not canceled.
	Watchers int
	// Behind counts the watchers that have pending changes and are not blocked in a send.
	Behind int
}

// Stats returns the progress of the hub.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	stats := Stats{Revision: h.dispatchedRevision.Load()}
	for w := range h.watchers {
		w.mu.Lock()
		if w.err == nil {
			stats.Watchers++
			if (w.lagging || len(w.queue) > 0) && w.sendStartOffset.Load() == 0 {
				stats.Behind++
			}
		}
		w.mu.Unlock()
	}
	return stats
}
