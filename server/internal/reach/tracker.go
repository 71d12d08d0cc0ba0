package reach

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// A node counts as searching for the leader once it has kept calling a follower for
	// nodeSearchThreshold, with no gap above nodeMaxCallGap. A node that reaches the leader stops
	// calling followers.
	nodeSearchThreshold, nodeMaxCallGap = 2 * time.Second, 6 * time.Second
	// Clients other than nodes get longer limits. The threshold is longer so that one CLI command
	// through a tunnel to a follower triggers no transfer. The gap is longer because clients may
	// block on the unreachable leader between calls.
	clientSearchThreshold, clientMaxCallGap = 15 * time.Second, 15 * time.Second
	// anyClient is a pseudo node id that represents all clients other than datanodes and frontends.
	anyClient = 0
	// maxReportedNodes limits the node ids reported to the leader. maxTrackedNodes limits the nodes
	// in a Tracker.
	maxReportedNodes, maxTrackedNodes = 1000, 100_000
)

// Tracker records which nodes reach this member's client port, based on their heartbeats and
// AskLeader calls. Writes of other clients are recorded under the pseudo node id anyClient.
type Tracker struct {
	mu    sync.Mutex
	nodes map[uint64]callSeries
	// stranded lists the nodes that could not reach this member while it was leader. It is cleared
	// when any of them gets through.
	stranded []uint64

	// These flags keep the mutex off the write path. sawWrite is true if a write arrived since the
	// last reachability check. clientsStranded is true if stranded contains anyClient.
	sawWrite, clientsStranded atomic.Bool
}

// callSeries is the time span of a node's latest uninterrupted run of calls.
type callSeries struct {
	first, last time.Time
	// inFlight is the number of the node's heartbeats currently being handled.
	inFlight int
}

// hasEnded reports whether node has been idle long enough to end the series.
func (series callSeries) hasEnded(node uint64, now time.Time) bool {
	gap := nodeMaxCallGap
	if node == anyClient {
		gap = clientMaxCallGap
	}
	return series.inFlight == 0 && now.Sub(series.last) > gap
}

// RecordCall records a call from node. inFlightDelta is +1 when the handling of a heartbeat starts,
// -1 when it ends, and 0 for other calls.
func (t *Tracker) RecordCall(node uint64, inFlightDelta int) {
	if node != anyClient {
		t.record(node, inFlightDelta)
	}
}

// RecordWrite records a client write. searching is true if the client reports that it can't reach
// the metasrv leader. Only writes count as evidence of reachability, because reads may come from
// monitoring on the same host.
func (t *Tracker) RecordWrite(searching bool) {
	if searching {
		t.record(anyClient, 0)
	} else if !t.sawWrite.Load() {
		t.sawWrite.Store(true)
	}
	if t.clientsStranded.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.stranded = RealNodeIDs(t.stranded)
		t.clientsStranded.Store(false)
	}
}

// RealNodeIDs returns a copy of nodes without the pseudo node id anyClient.
func RealNodeIDs(nodes []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node uint64) bool { return node == anyClient })
}

// record is like RecordCall, but also accepts anyClient as the node id.
func (t *Tracker) record(node uint64, inFlightDelta int) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	was, known := t.nodes[node]
	if !known && (len(t.nodes) >= maxTrackedNodes || inFlightDelta < 0) {
		return
	}
	if was.hasEnded(node, now) {
		was.first = now
	}
	if t.nodes == nil {
		t.nodes = map[uint64]callSeries{}
	}
	t.nodes[node] = callSeries{was.first, now, max(0, was.inFlight+inFlightDelta)}
	if slices.Contains(t.stranded, node) {
		t.stranded = nil
		t.clientsStranded.Store(false)
	}
}

// forEachRecent prunes idle nodes and calls f for each remaining node.
func (t *Tracker) forEachRecent(now time.Time, f func(node uint64, series callSeries)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.nodes, func(node uint64, series callSeries) bool { return series.hasEnded(node, now) })
	for node, series := range t.nodes {
		f(node, series)
	}
}

// SearchingNodes returns the sorted ids of the nodes that keep asking this member for the metasrv
// leader.
func (t *Tracker) SearchingNodes(now time.Time) (nodes []uint64) {
	t.forEachRecent(now, func(node uint64, series callSeries) {
		if calling := series.last.Sub(series.first); calling >= clientSearchThreshold || calling >= nodeSearchThreshold && node != anyClient {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	return nodes[:min(len(nodes), maxReportedNodes)]
}

// connectedNodes returns the set of nodes that have called recently. It includes nodes with a
// heartbeat in progress, so that an overloaded member doesn't look unreachable.
//
// If any node is connected, the pseudo node anyClient counts as connected too. Clients other than
// nodes therefore can't trigger a transfer while a node reaches the leader.
func (t *Tracker) connectedNodes(now time.Time) map[uint64]bool {
	if t.sawWrite.Swap(false) {
		t.record(anyClient, 0)
	}
	nodes := map[uint64]bool{}
	t.forEachRecent(now, func(node uint64, _ callSeries) { nodes[node], nodes[anyClient] = true, true })
	return nodes
}

// setStranded records the nodes that can't reach this member.
func (t *Tracker) setStranded(nodes []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stranded = nodes
	t.clientsStranded.Store(slices.Contains(nodes, anyClient))
}

// StrandedNodes returns the nodes that could not reach this member while it was leader. It returns
// nil once any of them has called.
func (t *Tracker) StrandedNodes() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.stranded
}
