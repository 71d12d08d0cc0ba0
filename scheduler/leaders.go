package scheduler

import "slices"

// chooseLeaders moves the leader of each region to the front of its replicas.
//
// Each additional leader on a node costs more than the previous one. The cost depends first on the
// rules for leaders, then on the leaders of this table, and then on all leaders in the cluster. The
// numbers are relative to the node's capacity.
//
// The function begins with a greedy choice. Then it moves leaderships along chains of regions, as
// long as this reduces the cost. In a chain, node a hands a region to node b, b hands another
// region to c, and so on. Because the costs are convex, the result is optimal for the given
// replicas.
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
	h := t.holders()
	for improved := true; improved; {
		improved = false
		for _, from := range h.nodes {
			for from.leaders > 0 && t.shiftLeader(from, h) {
				improved = true
			}
		}
	}
}

// holders has the nodes with replicas of a table. In a large cluster, these are only a few of all
// nodes. node.holder is the index of a node in holders.
type holders struct {
	nodes []*node
	// led has the indexes of the regions that each node leads.
	led [][]int
	// reached has the step with which the latest search reached each node. searches is the number
	// of searches.
	reached  []chainStep
	searches int
}

// chainStep is one step of a chain along which leaderships move.
type chainStep struct {
	by     *node // the node that hands on the region
	region int
	search int
}

func (t *tablePlacement) holders() *holders {
	h := &holders{}
	for _, region := range t.regions {
		h.nodes = append(h.nodes, region...)
	}
	slices.SortFunc(h.nodes, func(a, b *node) int { return a.index - b.index })
	h.nodes = slices.Compact(h.nodes)
	for i, n := range h.nodes {
		n.holder = i
	}
	h.led, h.reached = make([][]int, len(h.nodes)), make([]chainStep, len(h.nodes))
	for i, region := range t.regions {
		h.led[region[0].holder] = append(h.led[region[0].holder], i)
	}
	return h
}

// leaderCost returns the cost of one more region leader on a node that already has the given number
// of leaders of this table.
func (n *node) leaderCost(leaders int) int64 {
	const tableFirst, rulesFirst = 1 << 20, 1 << 50
	table := int64(2*leaders+1) * tableFirst
	cluster := int64(min(2*(leaders+n.load.Leaders)+1, tableFirst))
	return int64(n.barredLeader)*rulesFirst + (table+cluster)*unit/n.model.weight
}

// shiftLeader takes one leadership from a node and moves it along a chain to the node with the
// lowest cost. It returns false if no move reduces the cost.
func (t *tablePlacement) shiftLeader(from *node, h *holders) bool {
	cost := from.leaderCost(from.leaders - 1)
	if !slices.ContainsFunc(h.nodes, func(n *node) bool { return n.leaderCost(n.leaders) < cost }) {
		return false
	}
	h.searches++
	h.reached[from.holder].search = h.searches
	best, bestCost := (*node)(nil), cost
	for queue := []*node{from}; len(queue) > 0; queue = queue[1:] {
		for _, i := range h.led[queue[0].holder] {
			for _, n := range t.regions[i][1:] {
				if h.reached[n.holder].search == h.searches {
					continue
				}
				h.reached[n.holder] = chainStep{by: queue[0], region: i, search: h.searches}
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
	for n := best; n != from; {
		s := h.reached[n.holder]
		setLeader(t.regions[s.region], slices.Index(t.regions[s.region], n))
		h.led[n.holder] = append(h.led[n.holder], s.region)
		i := slices.Index(h.led[s.by.holder], s.region)
		h.led[s.by.holder] = slices.Delete(h.led[s.by.holder], i, i+1)
		n = s.by
	}
	return true
}

// setLeader moves the replica with index i to the front.
func setLeader(region []*node, i int) { region[0], region[i] = region[i], region[0] }
