package partition

import (
	"slices"
	"sort"
)

// tree maps rows to partitions. A node at depth k divides the values of partition column k into
// intervals. Neighbouring children differ, so equal mappings have equal trees.
type tree struct {
	// lower is the first value of the node's interval in its parent.
	lower    Value
	children []tree
	// partition is valid in a leaf.
	partition int
}

func (t tree) isLeaf() bool { return len(t.children) == 0 }

// newBranch returns a node with the given children. It joins equal neighbours.
func newBranch(children []tree) tree {
	children = slices.CompactFunc(children, tree.mapsLike)
	if len(children) == 1 && children[0].isLeaf() {
		return children[0]
	}
	return tree{children: children}
}

func (t tree) mapsLike(other tree) bool {
	return t.partition == other.partition && slices.EqualFunc(t.children, other.children, func(a, b tree) bool {
		return compareValues(a.lower, b.lower) == 0 && a.mapsLike(b)
	})
}

// interval returns the values of child i.
func (t tree) interval(i int) interval {
	if i+1 == len(t.children) {
		return interval{t.children[i].lower, MaxValue()}
	}
	return interval{t.children[i].lower, t.children[i+1].lower}
}

// find returns the partition of row. NULL in a column without NULLs counts as its lowest value.
func (t tree) find(row []Value) int {
	for k := 0; !t.isLeaf(); k++ {
		later := t.children[1:]
		t = t.children[sort.Search(len(later), func(i int) bool { return compareValues(row[k], later[i].lower) < 0 })]
	}
	return t.partition
}

// appendMatches appends the partition of each leaf that may have a row allowed by sets.
func (t tree) appendMatches(found []int, sets []columnValueSet) []int {
	if t.isLeaf() {
		return append(found, t.partition)
	}
	for i, child := range t.children {
		in := t.interval(i)
		if i == 0 && sets[0].hasNull || sets[0].has(in.lower) || sets[0].mayContainBetween(&in.lower, &in.upper) {
			found = child.appendMatches(found, sets[1:])
		}
	}
	return found
}

// eachLeaf visits the leaves in ascending order, with their intervals in the first columns. Later
// columns may have any value. visit must not retain path.
func (t tree) eachLeaf(path []interval, visit func(path []interval, partition int)) {
	if t.isLeaf() {
		visit(path, t.partition)
	}
	for i, child := range t.children {
		child.eachLeaf(append(path, t.interval(i)), visit)
	}
}

// cutAt returns a node with a child that begins at each of values, except MAXVALUE.
func cutAt(values []Value) (t tree) {
	slices.SortFunc(values, compareValues)
	for i, v := range values {
		if !v.IsMaxValue() && (i == 0 || compareValues(values[i-1], v) != 0) {
			t.children = append(t.children, tree{lower: v})
		}
	}
	return t
}

// childFrom returns the index of the first child that begins at v or later.
func (t tree) childFrom(v Value) int {
	return sort.Search(len(t.children), func(i int) bool { return compareValues(t.children[i].lower, v) >= 0 })
}
