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
	// nodeLeaderSearchThreshold, with no gap above nodeMaxCallGap. A node that reaches the leader
	// stops calling followers.
	nodeLeaderSearchThreshold, nodeMaxCallGap = 2 * time.Second, 6 * time.Second
	// Clients other than nodes get longer limits. The threshold is longer so that one CLI command
	// through a tunnel to a follower triggers no transfer. The gap is longer because clients may
	// block on the unreachable leader between calls.
	clientLeaderSearchThreshold, clientMaxCallGap = 15 * time.Second, 15 * time.Second
	// nonNodeClientID is a pseudo node id that represents all clients other than datanodes and
	// frontends.
	nonNodeClientID = 0
	// maxReportedNodes limits the node ids reported to the leader. maxTrackedNodes limits the nodes
	// in a Tracker.
	maxReportedNodes, maxTrackedNodes = 1000, 100_000
)

// Tracker records which nodes reach this member's client port, based on their heartbeats and
// AskLeader calls. Writes of other clients are recorded under the pseudo node id nonNodeClientID.
type Tracker struct {
	mu    sync.Mutex
	nodes map[uint64]nodeActivity
	// cutOff lists the nodes that could not reach this member while it was leader. It is cleared
	// when any of them gets through.
	cutOff []uint64

	// These flags keep the mutex off the write path. sawWrite is true if a write arrived since the
	// last reachability check. clientsCutOff is true if cutOff contains nonNodeClientID.
	sawWrite, clientsCutOff atomic.Bool
}

// nodeActivity is the time span of a node's latest uninterrupted run of calls.
type nodeActivity struct {
	first, last time.Time
	// inFlight is the number of the node's heartbeats currently being handled.
	inFlight int
}

// isIdle reports whether node has been idle long enough to end the series.
func (series nodeActivity) isIdle(node uint64, now time.Time) bool {
	gap := nodeMaxCallGap
	if node == nonNodeClientID {
		gap = clientMaxCallGap
	}
	return series.inFlight == 0 && now.Sub(series.last) > gap
}

// RecordCall records a call from node. inFlightDelta is +1 when the handling of a heartbeat starts,
// -1 when it ends, and 0 for other calls.
func (t *Tracker) RecordCall(node uint64, inFlightDelta int) {
	if node != nonNodeClientID {
		t.record(node, inFlightDelta)
	}
}

// RecordWrite records a client write. searching is true if the client reports that it can't reach
// the metasrv leader. Only writes count as evidence of reachability, because reads may come from
// monitoring on the same host.
func (t *Tracker) RecordWrite(searching bool) {
	if searching {
		t.record(nonNodeClientID, 0)
	} else if !t.sawWrite.Load() {
		t.sawWrite.Store(true)
	}
	if t.clientsCutOff.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.cutOff = WithoutPseudoNodeID(t.cutOff)
		t.clientsCutOff.Store(false)
	}
}

// WithoutPseudoNodeID returns a copy of nodes without the pseudo node id nonNodeClientID.
func WithoutPseudoNodeID(nodes []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node uint64) bool { return node == nonNodeClientID })
}

// record is like RecordCall, but also accepts nonNodeClientID as the node id.
func (t *Tracker) record(node uint64, inFlightDelta int) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	was, known := t.nodes[node]
	if !known && (len(t.nodes) >= maxTrackedNodes || inFlightDelta < 0) {
		return
	}
	if was.isIdle(node, now) {
		was.first = now
	}
	if t.nodes == nil {
		t.nodes = map[uint64]nodeActivity{}
	}
	t.nodes[node] = nodeActivity{was.first, now, max(0, was.inFlight+inFlightDelta)}
	if slices.Contains(t.cutOff, node) {
		t.cutOff = nil
		t.clientsCutOff.Store(false)
	}
}

// forEachActiveNode prunes idle nodes and calls f for each remaining node.
func (t *Tracker) forEachActiveNode(now time.Time, f func(node uint64, series nodeActivity)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.nodes, func(node uint64, series nodeActivity) bool { return series.isIdle(node, now) })
	for node, series := range t.nodes {
		f(node, series)
	}
}

// NodesSeekingLeader returns the sorted ids of the nodes that keep asking this member for the
// metasrv leader.
func (t *Tracker) NodesSeekingLeader(now time.Time) (nodes []uint64) {
	t.forEachActiveNode(now, func(node uint64, series nodeActivity) {
		if calling := series.last.Sub(series.first); calling >= clientLeaderSearchThreshold || calling >= nodeLeaderSearchThreshold && node != nonNodeClientID {
			nodes = append(nodes, node)
		}
	})
	slices.Sort(nodes)
	return nodes[:min(len(nodes), maxReportedNodes)]
}

// connectedNodes returns the set of nodes that have called recently. It includes nodes with a
// heartbeat in progress, so that an overloaded member doesn't look unreachable.
//
// If any node is connected, the pseudo node nonNodeClientID counts as connected too. Clients other
// than nodes therefore can't trigger a transfer while a node reaches the leader.
func (t *Tracker) connectedNodes(now time.Time) map[uint64]bool {
	if t.sawWrite.Swap(false) {
		t.record(nonNodeClientID, 0)
	}
	nodes := map[uint64]bool{}
	t.forEachActiveNode(now, func(node uint64, _ nodeActivity) { nodes[node], nodes[nonNodeClientID] = true, true })
	return nodes
}

// setCutOffNodes records the nodes that can't reach this member.
func (t *Tracker) setCutOffNodes(nodes []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cutOff = nodes
	t.clientsCutOff.Store(slices.Contains(nodes, nonNodeClientID))
}

// CutOffNodes returns the nodes that could not reach this member while it was leader. It returns
// nil once any of them has called.
func (t *Tracker) CutOffNodes() []uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.cutOff
}
