package scheduler

import "container/heap"

// nodeHeap is a min-heap of nodes in the same failure domains, ordered by score and then by rank.
type nodeHeap []*node

// newGroupHeaps builds one nodeHeap for each value of node.group.
func newGroupHeaps(nodes []*node, groups int) []nodeHeap {
	all, sizes := make([]nodeHeap, groups), make([]int, groups)
	for _, n := range nodes {
		sizes[n.group]++
	}
	for _, n := range nodes {
		if all[n.group] == nil {
			all[n.group] = make(nodeHeap, 0, sizes[n.group])
		}
		all[n.group] = append(all[n.group], n)
	}
	for i := range all {
		heap.Init(&all[i])
	}
	return all
}

// popBest removes and returns the best node.
func (r *nodeHeap) popBest() *node { return heap.Pop(r).(*node) }

func (r *nodeHeap) add(n *node) { heap.Push(r, n) }

// Len implements heap.Interface.
func (r nodeHeap) Len() int { return len(r) }

// Less implements heap.Interface.
func (r nodeHeap) Less(i, j int) bool {
	if r[i].score != r[j].score {
		return r[i].score < r[j].score
	}
	return r[i].rank < r[j].rank
}

// Swap implements heap.Interface.
func (r nodeHeap) Swap(i, j int) { r[i], r[j] = r[j], r[i] }

// Push implements heap.Interface.
func (r *nodeHeap) Push(n any) { *r = append(*r, n.(*node)) }

// Pop implements heap.Interface.
func (r *nodeHeap) Pop() any {
	last := len(*r) - 1
	n := (*r)[last]
	*r = (*r)[:last]
	return n
}
