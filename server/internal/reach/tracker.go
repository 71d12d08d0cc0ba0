package reach

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A node searches for the metasrv leader at a follower if it has called there for
	// searchingAfter, without a pause of searchingGap. A node that finds the leader stops calling.
	searchingAfter, searchingGap = 2 * time.Second, 6 * time.Second
	// For anyClient, both times are longer. So one command through a tunnel to a follower changes
	// nothing, and a client may wait for the leader between two calls.
	clientsAfter, clientsGap = 15 * time.Second, 15 * time.Second
	// anyClient stands for all clients that are not nodes. It is no valid node id.
	anyClient = 0
	// maxSearching limits the nodes in a report, and maxTracked the nodes that are remembered.
	maxSearching, maxTracked = 1000, 100_000
)

// Tracker records which nodes reach the client port of this member: they send heartbeats, or ask
// for the metasrv leader. All other clients that write count as one node, anyClient.
type Tracker struct {
	mu    sync.Mutex
	nodes map[uint64]callSeries
	// stranded has nodes that didn't reach this member while it led. It is emptied when one of them
	// does.
	stranded []uint64

	// These flags let writes avoid the mutex. written says that a write has arrived since the last
	// call of connected. clientsStranded says that stranded has anyClient.
	written, clientsStranded atomic.Bool
}

// callSeries has the latest series of calls of a node.
type callSeries struct {
	first, last time.Time
	// busy is the number of its heartbeats that are being handled.
	busy int
}

// hasEnded reports whether the series of calls of a node is over.
func (at callSeries) hasEnded(node uint64, now time.Time) bool {
	gap := searchingGap
	if node == anyClient {
		gap = clientsGap
	}
	return at.busy == 0 && now.Sub(at.last) > gap
}

// RecordCall records a call of a node. busy is 1 when a heartbeat begins to be handled, -1 when
// that ends, and otherwise 0.
func (t *Tracker) RecordCall(node uint64, busy int) {
	if node != anyClient {
		t.record(node, busy)
	}
}

// RecordWrite records that a write of any client has arrived. searching says that the client
// doesn't reach the metasrv leader. Reads don't count: a monitor on this machine says nothing about
// the path of the clients.
func (t *Tracker) RecordWrite(searching bool) {
	if searching {
		t.record(anyClient, 0)
	} else if !t.written.Load() {
		t.written.Store(true)
	}
	if t.clientsStranded.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.stranded = WithoutClients(t.stranded)
		t.clientsStranded.Store(false)
	}
}

// WithoutClients returns a copy of nodes without anyClient.
func WithoutClients(nodes []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node uint64) bool { return node == anyClient })
}

// record is like RecordCall, and accepts anyClient.
func (t *Tracker) record(node uint64, busy int) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	was, known := t.nodes[node]
	if !known && (len(t.nodes) >= maxTracked || busy < 0) {
		return
	}
	if was.hasEnded(node, now) {
		was.first = now
	}
	if t.nodes == nil {
		t.nodes = map[uint64]callSeries{}
	}
	t.nodes[node] = callSeries{was.first, now, max(0, was.busy+busy)}
	if slices.Contains(t.stranded, node) {
		t.stranded = nil
		t.clientsStranded.Store(false)
	}
}

// forEachRecent calls f for each node that has called lately, and forgets the others.
func (t *Tracker) forEachRecent(now time.Time, f func(node uint64, at callSeries)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.nodes, func(node uint64, at callSeries) bool { return at.hasEnded(node, now) })
	for node, at := range t.nodes {
		f(node, at)
	}
}

// Searching returns the sorted ids of the nodes that keep asking this member for the metasrv
// leader.
func (t *Tracker) Searching(now time.Time) (nodes []uint64) {
	t.forEachRecent(now, func(node uint64, at callSeries) {
		if calling := at.last.Sub(at.first); calling >= clientsAfter || calling >= searchingAfter && node != anyClient {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	return nodes[:min(len(nodes), maxSearching)]
}

// connected returns the nodes that have called lately. A node whose heartbeat waits to be handled
// is among them, so an overloaded member doesn't look unreachable. If there is any such node, the
// result also has anyClient, so clients never take the leadership away from nodes.
func (t *Tracker) connected(now time.Time) map[uint64]bool {
	if t.written.Swap(false) {
		t.record(anyClient, 0)
	}
	nodes := map[uint64]bool{}
	t.forEachRecent(now, func(node uint64, _ callSeries) { nodes[node], nodes[anyClient] = true, true })
	return nodes
}

// setStranded records nodes that don't reach this member.
func (t *Tracker) setStranded(nodes []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stranded = nodes
	t.clientsStranded.Store(slices.Contains(nodes, anyClient))
}

// Stranded returns the nodes of the last call of setStranded, unless one of them has called since.
func (t *Tracker) Stranded() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stranded
}
