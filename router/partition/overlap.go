package partition

import (
	"slices"
	"sort"
)

// Overlapping returns the partitions of p that may share rows with partition i of other, in
// ascending order. p and other are the rules of one table at different times.
func (p *Partitioner) Overlapping(other *Partitioner, i int) []int {
	first, last, step := 0, p.Len()-1, 1
	switch {
	case !slices.Equal(p.columns, other.columns):
	case p.partitions > 0 && other.partitions > 0:
		step = gcd(p.partitions, other.partitions)
		first = i % step
	case len(p.bounds) > 0 && len(other.bounds) > 0:
		if i > 0 {
			first = p.find(other.bounds[i-1])
		}
		last = sort.Search(last, func(k int) bool { return compareRows(other.bounds[i], p.bounds[k]) <= 0 })
	}
	var found []int
	for k := first; k <= last; k += step {
		found = append(found, k)
	}
	return found
}

func gcd(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
