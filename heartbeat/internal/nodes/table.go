package nodes

import (
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/heartbeat/internal/failures"
	"github.com/metasrv/metasrv/heartbeat/internal/leases"
	"github.com/metasrv/metasrv/heartbeat/internal/liveness"
	"github.com/metasrv/metasrv/heartbeat/internal/reconcile"
	"github.com/metasrv/metasrv/heartbeat/internal/registry"
	"github.com/metasrv/metasrv/heartbeat/internal/timing"
)

// Table maps node ids to their in-memory state. Its mutex is locked before a node's mutex.
type Table struct {
	cfg      *timing.TermConfig
	pauses   *timing.PauseDetector
	liveness *liveness.Detector
	// Counters may be replaced before the first heartbeat.
	Counters *Counters

	mu   sync.RWMutex // guards the map, but not its values
	byID map[metasrv.NodeID]*State
	// blocked has the ids of the nodes that must not connect: see Tracker.BlockSilentNodes.
	blocked sync.Map
}

// NewTable returns the empty table of a term.
func NewTable(cfg *timing.TermConfig, pauses *timing.PauseDetector, detector *liveness.Detector) *Table {
	return &Table{cfg: cfg, pauses: pauses, liveness: detector, Counters: &Counters{}, byID: map[metasrv.NodeID]*State{}}
}

// Get returns the state of a node, or nil.
func (t *Table) Get(id metasrv.NodeID) *State {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.byID[id]
}

// GetOrAdd returns the state of a node, and creates it if there is none.
func (t *Table) GetOrAdd(id metasrv.NodeID) *State {
	if ns := t.Get(id); ns != nil {
		return ns
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	ns := t.byID[id]
	if ns == nil {
		ns = t.NewNode()
		t.byID[id] = ns
	}
	return ns
}

// lockNode is like GetOrAdd, but returns the node with its mutex held. It never returns a removed
// node.
func (t *Table) lockNode(id metasrv.NodeID) *State {
	for {
		ns := t.GetOrAdd(id)
		ns.Lock()
		if !ns.dropped {
			return ns
		}
		ns.Unlock()
	}
}

// NewNode returns the initial state of a node that has sent no heartbeat in this term.
func (t *Table) NewNode() *State {
	ns := &State{Leases: leases.NewNode(t.cfg.InheritedLeaseExpiry())}
	ns.Failures = failures.NewNode(&ns.Reports)
	ns.Comparison = reconcile.NewNode(&ns.Reports, &ns.Leases, &ns.Failures, &ns.Group)
	return ns
}

// Connect creates a stream for the node, replacing any previous stream. It returns
// ErrStaleIncarnation if a newer incarnation has connected.
func (t *Table) Connect(id metasrv.NodeID, incarnation metasrv.Incarnation, legacy bool) (*Stream, error) {
	ns := t.lockNode(id)
	defer ns.Unlock()
	if incarnation < ns.Incarnation {
		return nil, registry.StaleIncarnationError(id, incarnation, ns.Incarnation)
	}
	if _, is := t.blocked.Load(id); is {
		return nil, metasrv.ErrNotReady.With("node %d is being forgotten, because it was silent for a long time", id)
	}
	if ns.stream != nil {
		close(ns.stream.Replaced)
	}
	if incarnation > ns.Incarnation {
		ns.beginProcess(incarnation)
	}
	ns.Leases.BeginStream()
	ns.stream = &Stream{
		ID: id, Incarnation: incarnation, Legacy: legacy, Node: ns,
		Replaced: make(chan struct{}), Wake: make(chan struct{}, 1),
	}
	return ns.stream, nil
}

// Update calls change on the given node's state, with its mutex held. It creates the state if there
// is none.
func (t *Table) Update(node metasrv.NodeID, change func(*State)) {
	ns := t.GetOrAdd(node)
	ns.Lock()
	defer ns.Unlock()
	change(ns)
}

// All iterates over the nodes, with the table locked for reading. The loop must not call
// methods that lock the table.
func (t *Table) All(yield func(metasrv.NodeID, *State) bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for id, ns := range t.byID {
		if !yield(id, ns) {
			return
		}
	}
}

// AllLocked is like All, but also holds the mutex of each node while the loop visits it.
func (t *Table) AllLocked(yield func(metasrv.NodeID, *State) bool) {
	for id, ns := range t.All {
		ns.Lock()
		more := yield(id, ns)
		ns.Unlock()
		if !more {
			return
		}
	}
}

// List returns the nodes as a slice, so that a slow loop needn't hold the table's lock.
func (t *Table) List() []*State {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return slices.Collect(maps.Values(t.byID))
}

// Len returns the number of nodes.
func (t *Table) Len() int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return len(t.byID)
}

// Block rejects new streams from the given node until Unblock is called.
func (t *Table) Block(id metasrv.NodeID) { t.blocked.Store(id, true) }

// Unblock lets a blocked node connect again.
func (t *Table) Unblock(id metasrv.NodeID) { t.blocked.Delete(id) }

// Remove deletes the given nodes, unless they are connected. It holds t.mu while it iterates over
// ids.
func (t *Table) Remove(ids iter.Seq[metasrv.NodeID]) {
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
func (ns *State) markDropped() bool {
	ns.Lock()
	defer ns.Unlock()
	ns.dropped = ns.stream == nil
	return ns.dropped
}

// ByWatermarkAge returns the datanodes that have connected, sorted by when their watermarks were
// last checked.
func (t *Table) ByWatermarkAge() []metasrv.NodeID {
	checkedAt := map[metasrv.NodeID]time.Time{}
	for id, ns := range t.AllLocked {
		if at, loaded := ns.Comparison.WatermarksCheckedAt(); loaded && !ns.Frontend {
			checkedAt[id] = at
		}
	}
	return slices.SortedFunc(maps.Keys(checkedAt), func(a, b metasrv.NodeID) int { return checkedAt[a].Compare(checkedAt[b]) })
}
