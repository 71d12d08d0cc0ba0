package watch

import (
	"context"
	"time"

	"github.com/metasrv/metasrv/raftfsm/state"
)

// KeyWatcher reports changes of a set of keys.
type KeyWatcher struct {
	hub     *Hub
	watcher *watcher
}

// WatchKeys watches keys for changes that are newer than the given view. If filter is not nil, only
// the changes that it accepts are reported.
func (h *Hub) WatchKeys(since state.View, filter func(*state.Change) bool, keys ...string) *KeyWatcher {
	ranges := make([]KeyRange, len(keys))
	for i, key := range keys {
		ranges[i] = singleKeyRange(key)
	}
	c := &KeyWatcher{hub: h}
	c.startWatcher(ranges, filter, since.Revision())
	return c
}

// startWatcher registers the underlying watcher and wakes it once. The hub doesn't notify a new
// watcher until it has caught up, so without this wakeup Next would miss all changes.
func (c *KeyWatcher) startWatcher(ranges []KeyRange, filter func(*state.Change) bool, since uint64) {
	c.watcher = c.hub.addFilteredWatcher(ranges, filter, since+1)
	c.watcher.wake <- struct{}{}
}

// Close removes the watcher from its hub.
func (c *KeyWatcher) Close() { c.hub.removeWatcher(c.watcher) }

// Next waits for a change. It returns false if timer fires first.
func (c *KeyWatcher) Next(ctx context.Context, timer <-chan time.Time) (changed bool, err error) {
	for !changed {
		select {
		case <-c.watcher.wake:
		case <-c.watcher.canceled:
		case <-timer:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
		if changed, err = c.drain(ctx); err != nil {
			return false, err
		}
	}
	return true, nil
}

// drain consumes all pending changes and reports whether there were any. If revisions were
// compacted, it restarts the watcher and conservatively returns true.
func (c *KeyWatcher) drain(ctx context.Context) (changed bool, err error) {
	for {
		next, err := c.watcher.nextBatch(ctx)
		switch {
		case ctx.Err() != nil:
			return false, ctx.Err()
		case err != nil:
			c.hub.removeWatcher(c.watcher)
			c.startWatcher(c.watcher.ranges, c.watcher.filter, c.hub.source.View().Revision())
			return true, nil
		case next.idle:
			return changed, nil
		}
		changed = changed || len(next.revisions) > 0
	}
}
