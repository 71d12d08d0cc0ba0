package scheduler

import "container/heap"

// ranking is a heap with the nodes of one group. The node with the best score and rank is on top.
type ranking []*node

// rankings returns the ranking of each group.
func rankings(nodes []*node, groups int) []ranking {
	all, sizes := make([]ranking, groups), make([]int, groups)
	for _, n := range nodes {
		sizes[n.group]++
	}
	for _, n := range nodes {
		if all[n.group] == nil {
			all[n.group] = make(ranking, 0, sizes[n.group])
		}
		all[n.group] = append(all[n.group], n)
	}
	for i := range all {
		heap.Init(&all[i])
	}
	return all
}

// take removes and returns the best node.
func (r *ranking) take() *node { return heap.Pop(r).(*node) }

func (r *ranking) add(n *node) { heap.Push(r, n) }

// Len implements heap.Interface.
func (r ranking) Len() int { return len(r) }

// Less implements heap.Interface.
func (r ranking) Less(i, j int) bool {
	if r[i].score != r[j].score {
		return r[i].score < r[j].score
	}
	return r[i].rank < r[j].rank
}

// Swap implements heap.Interface.
func (r ranking) Swap(i, j int) { r[i], r[j] = r[j], r[i] }

// Push implements heap.Interface.
func (r *ranking) Push(n any) { *r = append(*r, n.(*node)) }

// Pop implements heap.Interface.
func (r *ranking) Pop() any {
	last := len(*r) - 1
	n := (*r)[last]
	*r = (*r)[:last]
	return n
}
