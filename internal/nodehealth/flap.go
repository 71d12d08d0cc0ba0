package nodehealth

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/metasrv/metasrv"
)

// MaxFlapProbation is the longest time from the last outage to the end of a probation.
const MaxFlapProbation = 5 * time.Minute

const (
	// A path flaps from its flapFailures-th failure on, if less than flapWindow lies between two of
	// them.
	flapFailures, flapWindow = 3, 2 * time.Minute
	// Its probation lasts minFlapProbation longer than it has flapped, up to MaxFlapProbation.
	minFlapProbation = 30 * time.Second
	// minOutage is how late a heartbeat or the response to a ping must be to count as an outage.
	// For the heartbeat of an overloaded node, it is minOverloadedOutage.
	minOutage, minOverloadedOutage = time.Second, 2 * time.Second
	// maxFlapSilence is the silence after which a node or a link is down, and not flapping.
	maxFlapSilence = time.Minute
)

// path leads from one datanode to another. If from is 0, it carries the heartbeats of to.
type path struct{ from, to metasrv.NodeID }

// flap is the latest series of outages of a path. An outage is a failure if heartbeats have
// stopped, or if a region leader has given up a follower. Late pings alone may come from load.
type flap struct {
	// first and last are the first and the latest report of an outage.
	first, last time.Time
	// began is the start of the latest outage.
	began time.Time
	// failures counts the outages that were failures. failedAt is the latest report of one.
	failures int
	failedAt time.Time
	// until is the end of the probation, or zero.
	until time.Time
	// stalledWrites is true if region leaders have waited for a node whose heartbeats stop.
	stalledWrites bool
	// inherited is true if an earlier metasrv leader has begun the probation.
	inherited bool
}

// withOutage returns f after a report of an outage. An outage may be reported many times.
func (f flap) withOutage(began, now time.Time, isFailure bool) flap {
	if began.Sub(f.last) > flapWindow {
		f.first = now
		f.failures = 0
	}
	if f.failures < flapFailures && began.Sub(f.failedAt) > flapWindow {
		f.failures = 0
	}
	f.last = now
	f.began = began
	if isFailure {
		if !began.Before(f.failedAt) {
			f.failures++
		}
		f.failedAt = now
	}
	if f.failures >= flapFailures && f.steadyAt().After(f.until) {
		f.until = f.steadyAt()
	}
	return f
}

// wentDown reports whether the latest outage has been too long for a flap.
func (f flap) wentDown() bool { return f.last.Sub(f.began) > maxFlapSilence }

// steadyAt returns when the path is trusted again, if it has no further outage.
func (f flap) steadyAt() time.Time {
	return f.last.Add(min(minFlapProbation+f.last.Sub(f.first), MaxFlapProbation))
}

// flapping is the verdict on the flaps.
type flapping struct {
	// nodes has the flapping datanodes.
	nodes map[metasrv.NodeID]flappingNode
	// followers has, for each datanode, the other ends of its flapping links.
	followers map[metasrv.NodeID][]uint64
	// unsteady has the datanodes whose heartbeats have had a recent outage.
	unsteady map[metasrv.NodeID]bool
	// commonAt is the last judgment at which over half of the nodes lost heartbeats.
	commonAt time.Time
}

type flappingNode struct {
	flap
	evidence string
}

// judgeFlaps returns the nodes and the links that are on probation. links has only the links that
// no flapping node explains.
func (r Reports) judgeFlaps(previous flapping) (found flapping, links []Link) {
	found = flapping{followers: map[metasrv.NodeID][]uint64{}, unsteady: map[metasrv.NodeID]bool{}, commonAt: previous.commonAt}
	if r.mostNodesLoseHeartbeats() {
		found.commonAt = r.Now
	}
	found.nodes = r.nodesWithFlappingHeartbeats(previous, found.commonAt)
	var paths []path
	// longest has the flapping link with the longest probation for each node.
	longest := map[metasrv.NodeID]flap{}
	for p, f := range r.flaps {
		if p.from != 0 && r.Now.Before(f.until) && !f.wentDown() && r.wasHeard(p.from) && r.wasHeard(p.to) {
			paths = append(paths, p)
			for _, id := range []metasrv.NodeID{p.to, p.from} {
				if f.until.After(longest[id].until) {
					longest[id] = f
				}
			}
		}
		if p.from == 0 && r.Now.Before(f.steadyAt()) {
			found.unsteady[p.to] = true
		}
	}
	r.blameNodes(found.nodes, previous, longest)
	slices.SortFunc(paths, func(a, b path) int { return cmp.Or(cmp.Compare(a.to, b.to), cmp.Compare(a.from, b.from)) })
	for _, p := range paths {
		found.followers[p.from] = append(found.followers[p.from], uint64(p.to))
		_, fromFlaps := found.nodes[p.from]
		_, toFlaps := found.nodes[p.to]
		if !fromFlaps && !toFlaps {
			links = append(links, Link{Caller{Node: p.from}, p.to, r.flaps[p].first})
		}
	}
	return found, links
}

// blameNodes adds the nodes that cause flapping links to nodes. longest has the candidates, and the
// flap that becomes the probation of each.
func (r Reports) blameNodes(nodes map[metasrv.NodeID]flappingNode, previous flapping, longest map[metasrv.NodeID]flap) {
	candidates := slices.SortedFunc(maps.Keys(longest), func(a, b metasrv.NodeID) int {
		return cmp.Or(longest[b].until.Compare(longest[a].until), cmp.Compare(a, b))
	})
	peers := sync.OnceValue(r.peersWithOutages)
	for _, id := range candidates {
		_, isFound := nodes[id]
		before, wasFound := previous.nodes[id]
		if !isFound && (wasFound || len(nodes) < len(r.processes)/2 && isToBlame(id, peers())) {
			n := flappingNode{longest[id], cmp.Or(before.evidence, "its links to other datanodes have failed repeatedly")}
			n.stalledWrites = true
			nodes[id] = n
		}
	}
}

// wasHeard reports whether a node has sent a heartbeat within maxFlapSilence.
func (r Reports) wasHeard(id metasrv.NodeID) bool {
	return r.Now.Sub(r.processes[id].heardAt) <= maxFlapSilence
}

// mayLoseHeartbeats reports whether the heartbeats of a node flap, or will after one more failure.
func (r Reports) mayLoseHeartbeats(id metasrv.NodeID) bool {
	f := r.flaps[path{to: id}]
	return f.failures >= flapFailures-1 || r.Now.Before(f.until)
}

// mostNodesLoseHeartbeats reports whether over half of the nodes lose heartbeats. The fault is then
// probably at the metasrv leader.
func (r Reports) mostNodesLoseHeartbeats() bool {
	affected := 0
	for id := range r.processes {
		if r.mayLoseHeartbeats(id) {
			affected++
		}
	}
	return 2*affected > len(r.processes)
}

// nodesWithFlappingHeartbeats returns the nodes whose heartbeats are on probation. Outages up to
// commonAt begin no probation.
func (r Reports) nodesWithFlappingHeartbeats(previous flapping, commonAt time.Time) map[metasrv.NodeID]flappingNode {
	nodes := map[metasrv.NodeID]flappingNode{}
	for p, f := range r.flaps {
		switch {
		case p.from != 0 || !r.Now.Before(f.until) || !r.wasHeard(p.to):
		case f.inherited:
			nodes[p.to] = flappingNode{f, "it has failed repeatedly, also under an earlier metasrv leader"}
		case f.last.After(commonAt), !previous.nodes[p.to].until.IsZero():
			nodes[p.to] = flappingNode{f, "its heartbeats have stopped repeatedly"}
		}
	}
	return nodes
}

// peerSets has a set of other datanodes for each datanode.
type peerSets map[metasrv.NodeID]map[metasrv.NodeID]bool

func (s peerSets) add(id, peer metasrv.NodeID) {
	if s[id] == nil {
		s[id] = map[metasrv.NodeID]bool{}
	}
	s[id][peer] = true
}

// peersWithOutages returns the ends of the links with recent outages. It omits the nodes whose lost
// heartbeats explain these outages.
func (r Reports) peersWithOutages() peerSets {
	isSteady := func(id metasrv.NodeID) bool { return r.wasHeard(id) && !r.mayLoseHeartbeats(id) }
	peers := peerSets{}
	for p := range r.flaps {
		if p.from != 0 && isSteady(p.from) && isSteady(p.to) {
			peers.add(p.from, p.to)
			peers.add(p.to, p.from)
		}
	}
	return peers
}

// isToBlame reports whether a node has outages with several peers that each have fewer such peers.
func isToBlame(id metasrv.NodeID, peers peerSets) bool {
	witnesses := 0
	for peer := range peers[id] {
		if len(peers[peer]) < len(peers[id]) {
			witnesses++
		}
	}
	return witnesses >= minWitnesses
}

// symptoms returns a finding for each flapping node.
func (f flapping) symptoms() (found []Finding) {
	for id, n := range f.nodes {
		found = append(found, Finding{Node: id, Cause: Flapping, Evidence: n.evidence, lastSeen: n.last})
	}
	return found
}

// excludedNodes returns the flapping nodes for which no region leader should wait, sorted.
func (f flapping) excludedNodes() (nodes []uint64) {
	for _, id := range slices.Sorted(maps.Keys(f.nodes)) {
		if f.nodes[id].stalledWrites {
			nodes = append(nodes, uint64(id))
		}
	}
	return nodes
}

// FlapsUntil returns the end of the probation of a flapping node, or zero if the node doesn't flap.
func (v Verdict) FlapsUntil(node metasrv.NodeID) time.Time { return v.flapping.nodes[node].until }

// IsUnsteady reports whether the heartbeats of a node have recently stopped while its process ran.
// Such a node may be about to flap.
func (v Verdict) IsUnsteady(node metasrv.NodeID) bool { return v.flapping.unsteady[node] }

// HasStalledWrites reports whether region leaders have waited for a flapping node. All of them then
// keep its followers out of sync.
func (v Verdict) HasStalledWrites(node metasrv.NodeID) bool {
	return v.flapping.nodes[node].stalledWrites
}

// HoldsBack reports whether the region leaders on one node keep their followers on another node out
// of sync, because that node or the link to it flaps.
func (v Verdict) HoldsBack(leader, follower metasrv.NodeID) bool {
	return v.HasStalledWrites(follower) || slices.Contains(v.flapping.followers[leader], uint64(follower))
}
