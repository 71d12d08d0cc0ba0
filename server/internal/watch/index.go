package watch

import (
	"slices"
	"strings"
)

// KeyRange is the range of keys with From <= key < To.
type KeyRange struct{ From, To string }

func (r KeyRange) contains(key string) bool { return r.From <= key && key < r.To }

// PrefixRange returns the range of all keys that start with prefix. prefix must end with '/',
// because the range end is built with '0', the next ASCII character.
func PrefixRange(prefix string) KeyRange { return KeyRange{prefix, prefix[:len(prefix)-1] + "0"} }

// singleKeyRange returns the range that contains only key.
func singleKeyRange(key string) KeyRange { return KeyRange{key, key + "\x00"} }

// isSingleKey reports whether r contains exactly one key.
func (r KeyRange) isSingleKey() bool {
	return len(r.To) == len(r.From)+1 && r.To[len(r.From)] == 0 && r.To[:len(r.From)] == r.From
}

// watchIndex maps a key to its watchers. Single-key watchers are added and removed in constant
// time, because they are numerous: every lock waiter has one.
type watchIndex struct {
	keyWatchers map[string]map[*watcher]struct{}
	// rangeWatchers is the set of watchers with a multi-key range.
	rangeWatchers map[*watcher]struct{}
	// ranges is an interval tree of the multi-key ranges. It is reset to nil when they change, and
	// rebuilt by find.
	ranges *rangeIndex
}

func newWatchIndex() *watchIndex {
	return &watchIndex{keyWatchers: make(map[string]map[*watcher]struct{}), rangeWatchers: make(map[*watcher]struct{})}
}

func (x *watchIndex) add(w *watcher) {
	for _, r := range w.ranges {
		if !r.isSingleKey() {
			x.rangeWatchers[w], x.ranges = struct{}{}, nil
			continue
		}
		if x.keyWatchers[r.From] == nil {
			x.keyWatchers[r.From] = make(map[*watcher]struct{})
		}
		x.keyWatchers[r.From][w] = struct{}{}
	}
}

func (x *watchIndex) remove(w *watcher) {
	for _, r := range w.ranges {
		if !r.isSingleKey() {
			delete(x.rangeWatchers, w)
			x.ranges = nil
			continue
		}
		if delete(x.keyWatchers[r.From], w); len(x.keyWatchers[r.From]) == 0 {
			delete(x.keyWatchers, r.From)
		}
	}
}

// find calls visit for each watcher of key, possibly more than once per watcher.
func (x *watchIndex) find(key string, visit func(*watcher)) {
	if x.ranges == nil {
		x.ranges = newRangeIndex(x.rangeWatchers)
	}
	for w := range x.keyWatchers[key] {
		visit(w)
	}
	x.ranges.find(key, visit)
}

// rangeIndex is a static interval tree of watched key ranges. It is stored as a slice sorted by
// From, with the root of each subtree at its midpoint.
type rangeIndex struct {
	entries []indexEntry
}

type indexEntry struct {
	KeyRange
	watcher *watcher
	// maxEnd is the greatest value of To in the entry's subtree.
	maxEnd string
}

func newRangeIndex(watchers map[*watcher]struct{}) *rangeIndex {
	x := &rangeIndex{}
	for w := range watchers {
		for _, r := range w.ranges {
			if r.isSingleKey() {
				continue
			}
			x.entries = append(x.entries, indexEntry{KeyRange: r, watcher: w})
		}
	}
	slices.SortFunc(x.entries, func(a, b indexEntry) int { return strings.Compare(a.From, b.From) })
	x.setMaxEnd(0, len(x.entries))
	return x
}

// setMaxEnd computes maxEnd throughout the subtree entries[low:high], and returns the maxEnd of its
// root.
func (x *rangeIndex) setMaxEnd(low, high int) string {
	if low >= high {
		return ""
	}
	middle := (low + high) / 2
	e := &x.entries[middle]
	e.maxEnd = max(e.To, x.setMaxEnd(low, middle), x.setMaxEnd(middle+1, high))
	return e.maxEnd
}

// find calls visit with the watcher of each range that contains key.
func (x *rangeIndex) find(key string, visit func(*watcher)) { x.findIn(0, len(x.entries), key, visit) }

func (x *rangeIndex) findIn(low, high int, key string, visit func(*watcher)) {
	for low < high {
		middle := (low + high) / 2
		e := &x.entries[middle]
		if e.maxEnd <= key {
			return
		}
		x.findIn(low, middle, key, visit)
		if key < e.From {
			return
		}
		if key < e.To {
			visit(e.watcher)
		}
		low = middle + 1
	}
}
