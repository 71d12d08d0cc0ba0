package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// watcher is one subscription to the changes in a set of key ranges.
type watcher struct {
	hub    *Hub
	ranges []KeyRange
	// filter selects the changes to deliver. nil accepts all changes in ranges.
	filter func(*state.Change) bool
	wake   chan struct{}
	// canceled is closed when the hub cancels the watch. err then holds the reason.
	canceled chan struct{}
	// collected accumulates this watcher's changes in the revision being dispatched. Only the hub
	// accesses it.
	collected []state.Change
	// sendStartOffset is the value of Hub.dispatchedBytes when the current send began, plus 1. It
	// is 0 if no send is in progress.
	sendStartOffset atomic.Uint64
	// resumeRevision is the revision from which the client can resume. 0 means that it must restart
	// from the initial state.
	resumeRevision atomic.Uint64

	mu          sync.Mutex
	queue       []state.Revision
	queuedBytes int
	lagging     bool
	// nextRevision is the first revision that the watcher has not consumed yet.
	nextRevision uint64
	err          error
}

// slowWatcherError returns the error for a watch whose client reads too slowly.
func (w *watcher) slowWatcherError(reason string, args ...any) error {
	resume := w.resumeRevision.Load()
	how := fmt.Sprintf("go on from revision %d", resume)
	if resume == 0 {
		how = "begin again"
	}
	return metasrv.ErrSlowWatcher.With("the watch was cut off because its client reads too slowly ("+reason+"); "+how, args...).WithRevision(resume)
}

// push enqueues r. On overflow, it discards the queue and marks the watcher as lagging.
func (w *watcher) push(r state.Revision) {
	size := 0
	for i := range r.Changes {
		size += r.Changes[i].Size()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.lagging || w.err != nil || r.Number < w.nextRevision:
		return
	case len(w.queue) > 0 && w.queuedBytes+size > w.hub.queueLimitBytes():
		w.lagging, w.nextRevision = true, w.queue[0].Number
		w.queue, w.queuedBytes = nil, 0
	default:
		w.queue = append(w.queue, r)
		w.queuedBytes += size
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// cancel terminates the watch with reason. The caller must hold w.mu.
func (w *watcher) cancel(reason error) {
	if w.err == nil {
		w.err = reason
		w.queue, w.queuedBytes = nil, 0
		close(w.canceled)
	}
}

// revisionBatch is a group of revisions dequeued by a watcher.
type revisionBatch struct {
	// revisions contains only the changes that match the watcher's ranges and filter.
	revisions []state.Revision
	// upTo is the revision through which the watcher has received all matching changes.
	upTo uint64
	// idle is true if no changes are pending, so the caller should wait on wake.
	idle bool
}

// nextBatch returns the watcher's pending changes, from its queue or, if it is lagging, from the
// feed.
func (w *watcher) nextBatch(ctx context.Context) (revisionBatch, error) {
	// Load the dispatched revision before reading the queue, so that the queue is complete up to
	// that revision.
	done := w.hub.dispatchedRevision.Load()
	w.mu.Lock()
	if w.err == nil && w.lagging {
		next := w.nextRevision
		w.mu.Unlock()
		return w.nextBatchFromFeed(ctx, next)
	}
	defer w.mu.Unlock()
	revisions := w.queue
	w.queue, w.queuedBytes = nil, 0
	if len(revisions) > 0 {
		done = revisions[len(revisions)-1].Number
	}
	w.nextRevision = max(w.nextRevision, done+1)
	return revisionBatch{revisions: revisions, upTo: w.nextRevision - 1, idle: len(revisions) == 0}, w.err
}

// nextBatchFromFeed reads the feed for a lagging watcher. If the watcher has caught up with the
// hub, it becomes synced.
func (w *watcher) nextBatchFromFeed(ctx context.Context, next uint64) (revisionBatch, error) {
	if w.tryMarkSynced(next) {
		return revisionBatch{upTo: next - 1}, nil
	}
	read, err := w.hub.source.Read(ctx, next)
	if err != nil {
		return revisionBatch{}, err
	}
	var revisions []state.Revision
	size := 0
	for i := range read {
		if r, ok := w.filterRevision(&read[i]); ok {
			revisions = append(revisions, r)
			for j := range r.Changes {
				size += r.Changes[j].Size()
			}
		}
		next = read[i].Number + 1
		if size > w.hub.flushThresholdBytes() {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextRevision = next
	return revisionBatch{revisions: revisions, upTo: next - 1}, w.err
}

// tryMarkSynced clears the lagging flag and returns true if the watcher has caught up with the hub.
func (w *watcher) tryMarkSynced(next uint64) bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if next < w.hub.nextRevision {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lagging = false
	return true
}

// passesFilter reports whether c passes the watcher's filter. It doesn't check the key ranges.
func (w *watcher) passesFilter(c *state.Change) bool { return w.filter == nil || w.filter(c) }

// filterRevision returns r reduced to the changes that match w. It returns false if none match.
func (w *watcher) filterRevision(r *state.Revision) (state.Revision, bool) {
	var changes []state.Change
	for i := range r.Changes {
		for _, watched := range w.ranges {
			if watched.contains(r.Changes[i].Key) && w.passesFilter(&r.Changes[i]) {
				changes = append(changes, r.Changes[i])
				break
			}
		}
	}
	return state.Revision{Number: r.Number, Changes: changes}, len(changes) > 0
}

// cancelCause returns the error with which the hub cancelled the watch.
func (w *watcher) cancelCause() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}
