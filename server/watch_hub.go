package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/raftfsm/state"
	"github.com/metasrv/metasrv/server/internal/member"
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

// hub distributes the changes of the state to watchers. It reads each revision once, for all
// watchers. A watcher costs nothing while its keys don't change.
//
// A watcher is either live or lagging. The hub puts changes into the queue of a live watcher. A
// lagging watcher reads and filters the feed itself, until it has caught up with the hub. Each
// watcher begins as lagging, and lags again when its queue is full. So queues are bounded, and a
// slow watcher delays neither the hub nor other watchers. If the feed has forgotten changes that a
// lagging watcher needs, its watch ends.
type hub struct {
	node member.Node

	mu       sync.Mutex
	watchers map[*watcher]struct{}
	// count is the number of watchers.
	count atomic.Int64
	index *watchIndex
	// next is the next revision to distribute.
	next uint64
	// done is the latest distributed revision. The live watchers have all changes up to it in their
	// queues.
	done atomic.Uint64
	// changed counts the bytes of all distributed changes. searched is the value of changed at the
	// last search for lagging watchers.
	changed  atomic.Uint64
	searched uint64
	// marks has values of changed at earlier revisions, oldest first. It covers the revisions in
	// the feed.
	marks []mark
}

// mark has the value of hub.changed after a revision was distributed.
type mark struct{ revision, changed uint64 }

func newHub(node member.Node) *hub {
	revision := node.View().Revision()
	h := &hub{node: node, watchers: make(map[*watcher]struct{}), index: newWatchIndex(), next: revision + 1, marks: []mark{{revision: revision}}}
	h.done.Store(revision)
	return h
}

// watcher receives the changes in some ranges of keys.
type watcher struct {
	hub    *hub
	ranges []keyRange
	// matters reports whether a change in the ranges concerns the watcher. If it is nil, all of
	// them do.
	matters func(*state.Change) bool
	wake    chan struct{}
	// cut is closed when the hub ends the watch. Then err has the reason.
	cut chan struct{}
	// collected has the watcher's changes in the revision that the hub is distributing. Only the
	// hub uses it.
	collected []state.Change
	// sending is 0 while no message is being sent. Otherwise it is 1 + the value of hub.changed
	// when sending began.
	sending atomic.Uint64
	// resume is the revision from which the client can resume. 0 means that it must begin again.
	resume atomic.Uint64

	mu     sync.Mutex
	queue  []state.Revision
	queued int
	lags   bool
	// next is the first revision that the watcher has not taken yet.
	next uint64
	err  error
}

// watch adds a watcher of the changes from a revision on. The caller must remove it.
func (h *hub) watch(ranges []keyRange, from uint64) *watcher { return h.watchIf(ranges, nil, from) }

// watchIf adds a watcher like watch, but only for changes for which matters returns true. The hub
// calls matters for each change in the ranges, so it must be fast.
func (h *hub) watchIf(ranges []keyRange, matters func(*state.Change) bool, from uint64) *watcher {
	w := &watcher{
		hub: h, ranges: ranges, matters: matters, next: from, lags: true,
		wake: make(chan struct{}, 1), cut: make(chan struct{}),
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.watchers[w] = struct{}{}
	h.count.Store(int64(len(h.watchers)))
	h.index.add(w)
	return w
}

func (h *hub) remove(w *watcher) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.watchers, w)
	h.count.Store(int64(len(h.watchers)))
	h.index.remove(w)
}

// run distributes changes until ctx ends.
func (h *hub) run(ctx context.Context) error {
	for {
		// Only this goroutine changes next, so it needs no lock here.
		revisions, err := h.node.Read(ctx, h.next)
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
func (h *hub) dispatch(revisions []state.Revision) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range revisions {
		h.dispatchOne(&revisions[i])
	}
	last := revisions[len(revisions)-1].Number
	h.cutLagging(last)
	h.next = last + 1
	h.done.Store(last)
}

// dispatchOne distributes one revision. Each watcher gets all its changes of the revision together,
// because it must not see a part of a revision.
func (h *hub) dispatchOne(r *state.Revision) {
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
func (h *hub) skipTo(revision uint64, why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for w := range h.watchers {
		w.mu.Lock()
		if w.next < revision {
			w.end(why)
		}
		w.mu.Unlock()
	}
	h.next = revision
	h.marks = []mark{{revision - 1, h.changed.Load()}}
	h.done.Store(revision - 1)
}

// cutLagging ends two kinds of lagging watches. The first kind needs changes that the feed has
// forgotten. In the second kind, the client accepts no message while much changes. That kind ends
// early, while the client can still resume. Both kinds wait for their clients, and would not notice
// the problem themselves. last is the latest distributed revision.
func (h *hub) cutLagging(last uint64) {
	changed := h.changed.Load()
	if changed-h.searched < watchSearchBytes {
		return
	}
	h.searched = changed
	oldest, _ := h.node.Remembered()
	for len(h.marks) > 1 && h.marks[1].revision < oldest {
		h.marks = h.marks[1:]
	}
	h.marks = append(h.marks, mark{last, changed})
	for w := range h.watchers {
		stalled := h.stalled(w, changed)
		w.mu.Lock()
		if w.lags && (stalled || w.next < oldest) {
			w.end(w.errSlow("the member is at revision %d", last))
		}
		w.mu.Unlock()
	}
}

// stalled reports whether the feed may soon forget changes that a watcher needs, because its client
// accepts no message. A slow client that still accepts messages may be far behind.
func (h *hub) stalled(w *watcher, changed uint64) bool {
	began := w.sending.Load()
	if began == 0 {
		return false
	}
	meanwhile := changed - (began - 1)
	return meanwhile > watchLagBytes || meanwhile > watchStallBytes && h.changedSince(w.resume.Load(), changed) > watchLagBytes
}

// changedSince returns about how many bytes have changed since a revision. The result may be too
// high, but not too low.
func (h *hub) changedSince(revision, changed uint64) uint64 {
	since := h.marks[0].changed
	for _, m := range h.marks {
		if m.revision >= revision {
			break
		}
		since = m.changed
	}
	return changed - since
}

// errSlow returns the error for a watch whose client reads too slowly.
func (w *watcher) errSlow(why string, args ...any) error {
	resume := w.resume.Load()
	how := fmt.Sprintf("go on from revision %d", resume)
	if resume == 0 {
		how = "begin again"
	}
	return metasrv.ErrSlowWatcher.With("the watch was cut off because its client reads too slowly ("+why+"); "+how, args...).At(resume)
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
	case w.lags || w.err != nil || r.Number < w.next:
		return
	case len(w.queue) > 0 && w.queued+size > w.hub.queueBytes():
		w.lags, w.next = true, w.queue[0].Number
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

// end ends the watch with an error. w.mu is held.
func (w *watcher) end(why error) {
	if w.err == nil {
		w.err = why
		w.queue, w.queued = nil, 0
		close(w.cut)
	}
}

// taken has the changes that a watcher has taken.
type taken struct {
	// revisions has the revisions that concern the watcher, with only the changes that concern it.
	revisions []state.Revision
	// upTo is the revision up to which the watcher has all its changes.
	upTo uint64
	// idle is set if there is nothing more to take until the watcher is woken.
	idle bool
}

// take returns the changes that have arrived for the watcher.
func (w *watcher) take(ctx context.Context) (taken, error) {
	// done must be read before the queue. Then the queue has all changes up to done.
	done := w.hub.done.Load()
	w.mu.Lock()
	if w.err == nil && w.lags {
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
	return taken{revisions: revisions, upTo: w.next - 1, idle: len(revisions) == 0}, w.err
}

// takeFromFeed reads the feed for a lagging watcher. If the watcher has caught up with the hub, it
// becomes live.
func (w *watcher) takeFromFeed(ctx context.Context, next uint64) (taken, error) {
	if w.joins(next) {
		return taken{upTo: next - 1}, nil
	}
	read, err := w.hub.node.Read(ctx, next)
	if err != nil {
		return taken{}, err
	}
	var revisions []state.Revision
	size := 0
	for i := range read {
		if r, ok := w.concerning(&read[i]); ok {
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
	return taken{revisions: revisions, upTo: next - 1}, w.err
}

// joins makes the watcher live if it has caught up with the hub, and reports whether it has.
func (w *watcher) joins(next uint64) bool {
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if next < w.hub.next {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lags = false
	return true
}

// wants reports whether a change in the watcher's ranges concerns the watcher.
func (w *watcher) wants(c *state.Change) bool { return w.matters == nil || w.matters(c) }

// concerning returns a revision with only the changes that concern the watcher. It returns false if
// there are none.
func (w *watcher) concerning(r *state.Revision) (state.Revision, bool) {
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

// why returns the reason why the hub has ended the watch.
func (w *watcher) why() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}
