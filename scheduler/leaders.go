package scheduler

import (
	"math"
	"slices"
)

// chooseLeaders picks the leader of each region, and moves it to the front of the region's
// replicas.
//
// Each additional leader on a node costs more than the previous one. The cost depends first on
// recent failures and the leader placement rules, then on the node's leaders of this table, and
// then on all its leaders. Leader counts are relative to the node's capacity.
//
// It starts with a greedy assignment, and improves it along augmenting paths while the cost falls.
// On such a path, node a passes one leadership to b, b passes another to c, and so on. The costs
// are convex, so the result is optimal for the given replicas.
func (t *tablePlacement) chooseLeaders() {
	for _, region := range t.regions {
		best := 0
		for i, n := range region {
			if n.leaderCost(n.leaders) < region[best].leaderCost(region[best].leaders) {
				best = i
			}
		}
		setLeader(region, best)
		region[0].leaders++
	}
	h := t.newLeaderSearch()
	for improved := true; improved; {
		improved = false
		for _, from := range h.nodes {
			for from.leaders > 0 && t.shiftLeader(from, h) {
				improved = true
			}
		}
	}
}

// leaderSearch is the search state for balancing a table's leaders. It covers only the nodes that
// host a replica of the table. Its slices are indexed by node.searchIndex.
type leaderSearch struct {
	nodes []*node
	// ledRegions lists, for each node, the indexes of the regions that it leads.
	ledRegions [][]int
	// reachedVia holds the edge by which the breadth-first search reached each node. An entry is
	// valid only if it carries the current searchID, so the slice needs no clearing between
	// searches.
	reachedVia []leaderTransferEdge
	searchID   int
	// minCost is the lowest cost of another leader on any of the nodes.
	minCost int64
}

func (h *leaderSearch) updateMinCost() {
	h.minCost = math.MaxInt64
	for _, n := range h.nodes {
		h.minCost = min(h.minCost, n.leaderCost(n.leaders))
	}
}

// leaderTransferEdge is one leader transfer on an augmenting path.
type leaderTransferEdge struct {
	from     *node // the node that gives up the leadership
	region   int
	searchID int
}

func (t *tablePlacement) newLeaderSearch() *leaderSearch {
	h := &leaderSearch{}
	for _, n := range t.nodes {
		if n.replicas > 0 {
			n.searchIndex, h.nodes = len(h.nodes), append(h.nodes, n)
		}
	}
	h.updateMinCost()
	h.ledRegions, h.reachedVia = make([][]int, len(h.nodes)), make([]leaderTransferEdge, len(h.nodes))
	for i, region := range t.regions {
		h.ledRegions[region[0].searchIndex] = append(h.ledRegions[region[0].searchIndex], i)
	}
	return h
}

// leaderCost returns the marginal cost of another region leader on n. leaders is the number of this
// table's regions that n already leads.
func (n *node) leaderCost(leaders int) int64 {
	const tableFirst, rulesFirst = 1 << 20, 1 << 50
	table := int64(2*leaders+1) * tableFirst
	cluster := int64(min(2*(leaders+n.load.Leaders)+1, tableFirst))
	return int64(n.leaderPenalty)*rulesFirst + (table+cluster)*fixedPointScale/n.inputs.weight
}

// shiftLeader moves one leadership from the given node to the cheapest node reachable by a chain of
// transfers. It returns false if no chain reduces the cost.
func (t *tablePlacement) shiftLeader(from *node, h *leaderSearch) bool {
	cost := from.leaderCost(from.leaders - 1)
	if cost <= h.minCost {
		return false
	}
	h.searchID++
	h.reachedVia[from.searchIndex].searchID = h.searchID
	best, bestCost := (*node)(nil), cost
	for queue := []*node{from}; len(queue) > 0; queue = queue[1:] {
		for _, i := range h.ledRegions[queue[0].searchIndex] {
			for _, n := range t.regions[i][1:] {
				if h.reachedVia[n.searchIndex].searchID == h.searchID {
					continue
				}
				h.reachedVia[n.searchIndex] = leaderTransferEdge{from: queue[0], region: i, searchID: h.searchID}
				queue = append(queue, n)
				if cost := n.leaderCost(n.leaders); cost < bestCost {
					best, bestCost = n, cost
				}
			}
		}
	}
	if best == nil {
		return false
	}
	best.leaders++
	from.leaders--
	h.updateMinCost()
	for n := best; n != from; {
		s := h.reachedVia[n.searchIndex]
		setLeader(t.regions[s.region], slices.Index(t.regions[s.region], n))
		h.ledRegions[n.searchIndex] = append(h.ledRegions[n.searchIndex], s.region)
		i := slices.Index(h.ledRegions[s.from.searchIndex], s.region)
		h.ledRegions[s.from.searchIndex] = slices.Delete(h.ledRegions[s.from.searchIndex], i, i+1)
		n = s.from
	}
	return true
}

// setLeader makes replica i the leader by swapping it to the front.
func setLeader(region []*node, i int) { region[0], region[i] = region[i], region[0] }
