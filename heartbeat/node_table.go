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
	byID map[metasrv.NodeID]*nodeState
	// blocked has the ids of the nodes that must not connect: see Tracker.BlockSilentNodes.
	blocked sync.Map
}

func (t *nodeTable) get(id metasrv.NodeID) *nodeState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

func (t *nodeTable) getOrAdd(id metasrv.NodeID) *nodeState {
	if ns := t.get(id); ns != nil {
		return ns
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	ns := t.byID[id]
	if ns == nil {
		ns = t.newNode()
		t.byID[id] = ns
	}
	return ns
}

// lockNode is like getOrAdd, but returns the node with its mutex held. It never returns a removed
// node.
func (t *nodeTable) lockNode(id metasrv.NodeID) *nodeState {
	for {
		ns := t.getOrAdd(id)
		ns.mu.Lock()
		if !ns.dropped {
			return ns
		}
		ns.mu.Unlock()
	}
}

// newNode returns the initial state of a node that has sent no heartbeat in this term.
func (t *nodeTable) newNode() *nodeState {
	return &nodeState{grants: assumeLeaseUntil(t.cfg.InheritedLeaseExpiry()), inventory: inventory{inheritedLeaseEnd: t.cfg.InheritedLeaseExpiry()}}
}

// connect creates a stream for the node, replacing any previous stream. It returns
// ErrStaleIncarnation if a newer incarnation has connected.
func (t *nodeTable) connect(id metasrv.NodeID, incarnation metasrv.Incarnation, legacy bool) (*stream, error) {
	ns := t.lockNode(id)
	defer ns.mu.Unlock()
	if incarnation < ns.incarnation {
		return nil, errStaleIncarnation(id, incarnation, ns.incarnation)
	}
	if _, is := t.blocked.Load(id); is {
		return nil, metasrv.ErrNotReady.With("node %d is being forgotten, because it was silent for a long time", id)
	}
	if ns.stream != nil {
		close(ns.stream.replaced)
	}
	if incarnation > ns.incarnation {
		// The node has restarted, so discard the reports of its previous process.
		ns.incarnation = incarnation
		ns.load.lastReport, ns.load.periodEnd, ns.load.period = time.Time{}, 0, 0
		ns.load.stat, ns.load.rates = nil, Rates{}
		ns.arrivals.history.Forget()
		ns.group.clearReport()
		ns.clearReports()
	}
	ns.grants.startStream()
	ns.stream = &stream{
		id: id, incarnation: incarnation, legacy: legacy, node: ns,
		replaced: make(chan struct{}), wake: make(chan struct{}, 1),
	}
	return ns.stream, nil
}

// update calls change on the given node's state, with its mutex held. It creates the state if there
// is none.
func (t *nodeTable) update(node metasrv.NodeID, change func(*nodeState)) {
	ns := t.getOrAdd(node)
	ns.mu.Lock()
	defer ns.mu.Unlock()
	change(ns)
}

// all iterates over the nodes, with the table locked for reading. The loop must not call other
// methods of the table.
func (t *nodeTable) all(yield func(metasrv.NodeID, *nodeState) bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, ns := range t.byID {
		if !yield(id, ns) {
			return
		}
	}
}

// list returns the nodes as a slice, so that a slow loop needn't hold the table's lock.
func (t *nodeTable) list() []*nodeState {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

func (t *nodeTable) len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}

// block rejects new streams from the given node until unblock is called.
func (t *nodeTable) block(id metasrv.NodeID) { t.blocked.Store(id, true) }

func (t *nodeTable) unblock(id metasrv.NodeID) { t.blocked.Delete(id) }

// remove deletes the given nodes, unless they are connected. It holds t.mu while it iterates over
// ids.
func (t *nodeTable) remove(ids iter.Seq[metasrv.NodeID]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for id := range ids {
		if ns := t.byID[id]; ns != nil && ns.markDropped() {
			delete(t.byID, id)
		}
	}
}

// markDropped marks the node as removed from the table, so that no stream can connect to it. It
// returns false if the node is connected.
func (ns *nodeState) markDropped() bool {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	ns.dropped = ns.stream == nil
	return ns.dropped
}
