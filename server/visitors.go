package server

import (
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// A node searches for the metasrv leader at a follower if it has called there for
	// searchingAfter, without a pause of searchingGap. A node that finds the leader stops calling.
	searchingAfter, searchingGap = 2 * time.Second, 6 * time.Second
	// maxSearching limits the nodes in a report, and maxVisitors the nodes that are remembered.
	maxSearching, maxVisitors = 1000, 100_000
)

// visitors records which nodes reach the client port of this member: they send heartbeats, or ask
// for the metasrv leader.
type visitors struct {
	mu    sync.Mutex
	nodes map[uint64]visits
	// missed has nodes that didn't reach this member while it led. It is emptied when one of them
	// does.
	missed []uint64
}

// visits has the latest series of calls of a node.
type visits struct {
	first, last time.Time
	// busy is the number of its heartbeats that are being handled.
	busy int
}

// note records a call of a node. busy is 1 when a heartbeat begins to be handled, -1 when that
// ends, and otherwise 0.
func (v *visitors) note(node uint64, busy int) {
	now := time.Now()
	v.mu.Lock()
	defer v.mu.Unlock()
	was, known := v.nodes[node]
	if node == 0 || !known && (len(v.nodes) >= maxVisitors || busy < 0) {
		return
	}
	if was.busy == 0 && now.Sub(was.last) > searchingGap {
		was.first = now
	}
	if v.nodes == nil {
		v.nodes = map[uint64]visits{}
	}
	v.nodes[node] = visits{was.first, now, max(0, was.busy+busy)}
	if slices.Contains(v.missed, node) {
		v.missed = nil
	}
}

// each calls f for each node that has called lately, and forgets the others.
func (v *visitors) each(now time.Time, f func(node uint64, at visits)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.nodes, func(_ uint64, at visits) bool { return at.busy == 0 && now.Sub(at.last) > searchingGap })
	for node, at := range v.nodes {
		f(node, at)
	}
}

// searching returns the nodes that keep calling, sorted.
func (v *visitors) searching(now time.Time) (nodes []uint64) {
	v.each(now, func(node uint64, at visits) {
		if at.last.Sub(at.first) >= searchingAfter {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	return nodes[:min(len(nodes), maxSearching)]
}

// present returns the nodes that have called lately. A node whose heartbeat waits to be handled is
// among them, so an overloaded member doesn't look unreachable.
func (v *visitors) present(now time.Time) map[uint64]bool {
	nodes := map[uint64]bool{}
	v.each(now, func(node uint64, _ visits) { nodes[node] = true })
	return nodes
}

// miss records nodes that don't reach this member.
func (v *visitors) miss(nodes []uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.missed = nodes
}

// missing returns the nodes of the last call of miss, unless one of them has called since.
func (v *visitors) missing() []uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.missed
}
