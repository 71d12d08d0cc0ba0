package server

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
	// maxSearching limits the nodes in a report, and maxVisitors the nodes that are remembered.
	maxSearching, maxVisitors = 1000, 100_000
)

// visitors records which nodes reach the client port of this member: they send heartbeats, or ask
// for the metasrv leader. All other clients that write count as one node, anyClient.
type visitors struct {
	mu    sync.Mutex
	nodes map[uint64]visits
	// missed has nodes that didn't reach this member while it led. It is emptied when one of them
	// does.
	missed []uint64

	// These flags spare each write the mutex. written says that a write has arrived since the last
	// call of present. missesClients says that missed has anyClient.
	written, missesClients atomic.Bool
}

// visits has the latest series of calls of a node.
type visits struct {
	first, last time.Time
	// busy is the number of its heartbeats that are being handled.
	busy int
}

// hasEnded reports whether the series of calls of a node is over.
func (at visits) hasEnded(node uint64, now time.Time) bool {
	gap := searchingGap
	if node == anyClient {
		gap = clientsGap
	}
	return at.busy == 0 && now.Sub(at.last) > gap
}

// note records a call of a node. busy is 1 when a heartbeat begins to be handled, -1 when that
// ends, and otherwise 0.
func (v *visitors) note(node uint64, busy int) {
	if node != anyClient {
		v.record(node, busy)
	}
}

// noteWrite records that a write of any client has arrived. searching says that the client doesn't
// reach the metasrv leader. Reads don't count: a monitor on this machine says nothing about the
// path of the clients.
func (v *visitors) noteWrite(searching bool) {
	if searching {
		v.record(anyClient, 0)
	} else if !v.written.Load() {
		v.written.Store(true)
	}
	if v.missesClients.Load() {
		v.mu.Lock()
		defer v.mu.Unlock()
		v.missed = withoutClients(v.missed)
		v.missesClients.Store(false)
	}
}

// withoutClients returns a copy of nodes without anyClient.
func withoutClients(nodes []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node uint64) bool { return node == anyClient })
}

// record is like note, and accepts anyClient.
func (v *visitors) record(node uint64, busy int) {
	now := time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	was, known := v.nodes[node]
	if !known && (len(v.nodes) >= maxVisitors || busy < 0) {
		return
	}
	if was.hasEnded(node, now) {
		was.first = now
	}
	if v.nodes == nil {
		v.nodes = map[uint64]visits{}
	}
	v.nodes[node] = visits{was.first, now, max(0, was.busy+busy)}
	if slices.Contains(v.missed, node) {
		v.missed = nil
		v.missesClients.Store(false)
	}
}

// each calls f for each node that has called lately, and forgets the others.
func (v *visitors) each(now time.Time, f func(node uint64, at visits)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.nodes, func(node uint64, at visits) bool { return at.hasEnded(node, now) })
	for node, at := range v.nodes {
		f(node, at)
	}
}

// searching returns the nodes that keep calling, sorted.
func (v *visitors) searching(now time.Time) (nodes []uint64) {
	v.each(now, func(node uint64, at visits) {
		if calling := at.last.Sub(at.first); calling >= clientsAfter || calling >= searchingAfter && node != anyClient {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	return nodes[:min(len(nodes), maxSearching)]
}

// present returns the nodes that have called lately. A node whose heartbeat waits to be handled is
// among them, so an overloaded member doesn't look unreachable. If there is any such node, the
// result also has anyClient, so clients never take the leadership away from nodes.
func (v *visitors) present(now time.Time) map[uint64]bool {
	if v.written.Swap(false) {
		v.record(anyClient, 0)
	}
	nodes := map[uint64]bool{}
	v.each(now, func(node uint64, _ visits) { nodes[node], nodes[anyClient] = true, true })
	return nodes
}

// miss records nodes that don't reach this member.
func (v *visitors) miss(nodes []uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.missed = nodes
	v.missesClients.Store(slices.Contains(nodes, anyClient))
}

// missing returns the nodes of the last call of miss, unless one of them has called since.
func (v *visitors) missing() []uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.missed
}
