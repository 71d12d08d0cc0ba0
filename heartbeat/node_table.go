package heartbeat

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// nodeTable maps node ids to their in-memory state. Its mutex is locked before a node's mutex.
type nodeTable struct {
	cfg *termConfig

	mu   sync.RWMutex // guards the map, but not its values
	byID map[metasrv.NodeID]*heard
	// barred has the ids of the nodes that must not connect: see Tracker.Bar.
	barred sync.Map
}

func (t *nodeTable) get(id metasrv.NodeID) *heard {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

func (t *nodeTable) getOrAdd(id metasrv.NodeID) *heard {
	if h := t.get(id); h != nil {
		return h
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	h := t.byID[id]
	if h == nil {
		h = t.unheard()
		t.byID[id] = h
	}
	return h
}

// lock is like getOrAdd. It returns the value with its mutex held, and never one that Forget drops.
func (t *nodeTable) lock(id metasrv.NodeID) *heard {
	for {
		h := t.getOrAdd(id)
		h.mu.Lock()
		if !h.dropped {
			return h
		}
		h.mu.Unlock()
	}
}

// unheard returns the initial value for a node that wasn't heard.
func (t *nodeTable) unheard() *heard {
	return &heard{grants: grantsUntil(t.cfg.PredecessorsEnd()), inventory: inventory{inherited: t.cfg.PredecessorsEnd()}}
}

// connect makes a new stream the present one of its node. It returns ErrStaleIncarnation if a later
// process of the node has connected.
func (t *nodeTable) connect(id metasrv.NodeID, incarnation metasrv.Incarnation, legacy bool) (*stream, error) {
	h := t.lock(id)
	defer h.mu.Unlock()
	if incarnation < h.incarnation {
		return nil, errStale(id, incarnation, h.incarnation)
	}
	if _, is := t.barred.Load(id); is {
		return nil, metasrv.ErrNotReady.With("node %d is being forgotten, because it was silent for a long time", id)
	}
	if h.stream != nil {
		close(h.stream.replaced)
	}
	if incarnation > h.incarnation {
		// Reports of another process say nothing about this one.
		h.incarnation = incarnation
		h.load.lastReport, h.load.periodEnd, h.load.period = time.Time{}, 0, 0
		h.load.stat, h.load.rates = nil, Rates{}
		h.arrivals.history.Forget()
		h.group.forget()
		h.forgetReports()
	}
	h.grants.begin()
	h.stream = &stream{
		id: id, incarnation: incarnation, legacy: legacy, node: h,
		replaced: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	return h.stream, nil
}

// touch calls change for a node, whether the node was heard or not.
func (t *nodeTable) touch(node metasrv.NodeID, change func(*heard)) {
	h := t.getOrAdd(node)
	h.mu.Lock()
	defer h.mu.Unlock()
	change(h)
}

// all iterates over the nodes, with the table locked for reading. The loop must not call other
// methods of the table.
func (t *nodeTable) all(yield func(metasrv.NodeID, *heard) bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, h := range t.byID {
		if !yield(id, h) {
			return
		}
	}
}

// list returns all nodes, for loops that take too long to keep the table locked.
func (t *nodeTable) list() []*heard {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

func (t *nodeTable) len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}

// bar makes connect refuse a node until unbar is called.
func (t *nodeTable) bar(id metasrv.NodeID) { t.barred.Store(id, true) }

func (t *nodeTable) unbar(id metasrv.NodeID) { t.barred.Delete(id) }

// remove removes the given nodes, unless they are connected. The table is locked while ids runs.
func (t *nodeTable) remove(ids iter.Seq[metasrv.NodeID]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range ids {
		if h := t.byID[id]; h != nil && h.drop() {
			delete(t.byID, id)
		}
	}
}

// drop marks this value as dropped, so that the node can't connect to it. It returns false if the
// node is connected.
func (h *heard) drop() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.dropped = h.stream == nil
	return h.dropped
}
