package watch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
)

// watcher receives the changes in some ranges of keys.
type watcher struct {
	hub    *Hub
	ranges []KeyRange
	// filter reports whether a change in the ranges concerns the watcher. If it is nil, all of
	// them do.
	filter func(*state.Change) bool
	wake   chan struct{}
	// canceled is closed when the hub ends the watch. Then err has the reason.
	canceled chan struct{}
	// collected has the watcher's changes in the revision that the hub is distributing. Only the
	// hub uses it.
	collected []state.Change
	// sending is 0 while no message is being sent. Otherwise it is 1 + the value of hub.changed
	// when sending began.
	sending atomic.Uint64
	// resume is the revision from which the client can resume. 0 means that it must begin again.
	resume atomic.Uint64

	mu      sync.Mutex
	queue   []state.Revision
	queued  int
	lagging bool
	// next is the first revision that the watcher has not taken yet.
	next uint64
	err  error
}

// errSlow returns the error for a watch whose client reads too slowly.
func (w *watcher) errSlow(reason string, args ...any) error {
	resume := w.resume.Load()
	how := fmt.Sprintf("go on from revision %d", resume)
	if resume == 0 {
		how = "begin again"
	}
	return metasrv.ErrSlowWatcher.With("the watch was cut off because its client reads too slowly ("+reason+"); "+how, args...).At(resume)
}

// push adds a revision to the queue. If the queue is full, push empties it, and the watcher lags.
func (w *watcher) push(r state.Revision) {
	size := 0
	for i := range r.Changes {
		size += r.Changes[i].Size()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.lagging || w.err != nil || r.Number < w.next:
		return
	case len(w.queue) > 0 && w.queued+size > w.hub.queueBytes():
		w.lagging, w.next = true, w.queue[0].Number
		w.queue, w.queued = nil, 0
	default:
		w.queue = append(w.queue, r)
		w.queued += size
	}
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// cancel ends the watch with an error. w.mu is held.
func (w *watcher) cancel(reason error) {
	if w.err == nil {
		w.err = reason
		w.queue, w.queued = nil, 0
		close(w.canceled)
	}
}

// batch has the changes that a watcher has taken.
type batch struct {
	// revisions has the revisions that concern the watcher, with only the changes that concern it.
	revisions []state.Revision
	// upTo is the revision up to which the watcher has all its changes.
	upTo uint64
	// idle is set if there is nothing more to take until the watcher is woken.
	idle bool
}

// take returns the changes that have arrived for the watcher.
func (w *watcher) take(ctx context.Context) (batch, error) {
	// done must be read before the queue. Then the queue has all changes up to done.
	done := w.hub.done.Load()
	w.mu.Lock()
	if w.err == nil && w.lagging {
		next := w.next
		w.mu.Unlock()
		return w.takeFromFeed(ctx, next)
	}
	defer w.mu.Unlock()
	revisions := w.queue
	w.queue, w.queued = nil, 0
	if len(revisions) > 0 {
		done = revisions[len(revisions)-1].Number
	}
	w.next = max(w.next, done+1)
	return batch{revisions: revisions, upTo: w.next - 1, idle: len(revisions) == 0}, w.err
}

// takeFromFeed reads the feed for a lagging watcher. If the watcher has caught up with the hub, it
// becomes synced.
func (w *watcher) takeFromFeed(ctx context.Context, next uint64) (batch, error) {
	if w.trySync(next) {
		return batch{upTo: next - 1}, nil
	}
	read, err := w.hub.source.Read(ctx, next)
	if err != nil {
		return batch{}, err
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
		if size > w.hub.messageBytes() {
			break
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next = next
	return batch{revisions: revisions, upTo: next - 1}, w.err
}

// trySync makes the watcher synced if it has caught up with the hub, and reports whether it has.
func (w *watcher) trySync(next uint64) bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if next < w.hub.next {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lagging = false
	return true
}

// wants reports whether a change in the watcher's ranges concerns the watcher.
func (w *watcher) wants(c *state.Change) bool { return w.filter == nil || w.filter(c) }

// filterRevision returns a revision with only the changes that concern the watcher. It returns
// false if there are none.
func (w *watcher) filterRevision(r *state.Revision) (state.Revision, bool) {
	var changes []state.Change
	for i := range r.Changes {
		for _, watched := range w.ranges {
			if watched.contains(r.Changes[i].Key) && w.wants(&r.Changes[i]) {
				changes = append(changes, r.Changes[i])
				break
			}
		}
	}
	return state.Revision{Number: r.Number, Changes: changes}, len(changes) > 0
}

// cause returns the reason why the hub has ended the watch.
func (w *watcher) cause() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}
