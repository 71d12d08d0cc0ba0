package partition

import "slices"

// Op is the operator of a Condition. As in SQL, a comparison with NULL matches no rows.
type Op int

// Operators of conditions.
const (
	// OpOther is an unsupported operator. Prune ignores conditions that use it.
	OpOther Op = iota
	// OpEqual: the column equals the value.
	OpEqual
	// OpIn: the column equals at least one of the values.
	OpIn
	// OpLess: the column is less than the value.
	OpLess
	// OpLessOrEqual: the column is less than or equal to the value.
	OpLessOrEqual
	// OpGreater: the column is greater than the value.
	OpGreater
	// OpGreaterOrEqual: the column is greater than or equal to the value.
	OpGreaterOrEqual
	// OpBetween: the column is between the first and the second value, inclusive.
	OpBetween
	// OpIsNull: the column is NULL. Values is empty.
	OpIsNull
	// OpIsNotNull: the column is not NULL. Values is empty.
	OpIsNotNull
)

// Condition is a query predicate on one column. It must use the ordering of Compare, so a
// case-insensitive predicate, for example, must not be passed as a Condition.
type Condition struct {
	Column string
	Op     Op
	Values []Value
}

// maxHashCombinations limits the combinations of values that Prune tries for a hash rule with
// several columns.
const maxHashCombinations = 4096

// Prune returns the partitions that may contain rows matching all conditions, in ascending order.
// It returns all partitions for no conditions, and none for contradictory ones. It ignores
// malformed conditions, non-partition columns, and values that can't be compared with their column.
func (p *Partitioner) Prune(conditions []Condition) []int {
	sets := make([]columnValueSet, len(p.columns))
	for k, t := range p.types {
		sets[k] = unrestrictedSet(t)
	}
	for _, c := range conditions {
		for k, name := range p.columns {
			if name == c.Column {
				sets[k].restrict(c)
			}
		}
	}
	for k := range sets {
		if sets[k].isEmpty() {
			return nil
		}
	}
	if p.partitions > 0 {
		return p.pruneHash(sets)
	}
	if len(p.expressions) > 0 {
		found := p.tree.appendMatches(nil, sets)
		slices.Sort(found)
		return slices.Compact(found)
	}
	return p.pruneRange(sets)
}

func (p *Partitioner) pruneRange(sets []columnValueSet) []int {
	var left []int
	for i := range p.Len() {
		var lower, upper []Value
		if i > 0 {
			lower = p.bounds[i-1]
		}
		if i < p.Len()-1 {
			upper = p.bounds[i]
		}
		if mayOverlapRange(sets, lower, upper) {
			left = append(left, i)
		}
	}
	return left
}

// mayOverlapRange reports whether a row allowed by sets may fall in the range [lower, upper). Rows
// are ordered lexicographically, and a nil bound is unlimited. No set may be empty.
func mayOverlapRange(sets []columnValueSet, lower, upper []Value) bool {
	switch {
	case lower == nil && upper == nil:
		return true
	case len(sets) == 0:
		return upper == nil // the row equals the bound: lower is inclusive, upper is not
	case lower != nil && upper != nil && compareValues(lower[0], upper[0]) == 0:
		return sets[0].has(lower[0]) && mayOverlapRange(sets[1:], lower[1:], upper[1:])
	case sets[0].mayContainBetween(firstValue(lower), firstValue(upper)):
		return true
	case lower != nil && sets[0].has(lower[0]) && mayOverlapRange(sets[1:], lower[1:], nil):
		return true
	}
	return upper != nil && sets[0].has(upper[0]) && mayOverlapRange(sets[1:], nil, upper[1:])
}

func firstValue(bound []Value) *Value {
	if bound == nil {
		return nil
	}
	return &bound[0]
}

func (p *Partitioner) pruneHash(sets []columnValueSet) []int {
	rows := 1
	for k := range sets {
		n, finite := sets[k].count()
		if !finite || n > maxHashCombinations/rows {
			return allPartitions(p.partitions)
		}
		rows *= n
	}
	hit := make([]bool, p.partitions)
	row := make([]Value, len(sets))
	for i := range rows {
		for k := range sets {
			n, _ := sets[k].count()
			row[k] = sets[k].at(i % n)
			i /= n
		}
		hit[p.find(row)] = true
	}
	var left []int
	for i, h := range hit {
		if h {
			left = append(left, i)
		}
	}
	return left
}

func allPartitions(n int) []int {
	s := make([]int, n)
	for i := range s {
		s[i] = i
	}
	return s
}
