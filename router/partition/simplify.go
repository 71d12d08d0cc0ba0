package partition

import (
	"slices"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// maxReorderedColumns is the number of columns up to which FromExpressions tries all their orders.
const maxReorderedColumns = 4

// FromExpressions checks rule like New, and returns the rule to create the table with. That is a
// RangeRule if one divides the rows in the same way, because all clients know that kind and its
// regions can be split. Its partitions are in ascending order, and it omits columns without effect.
func FromExpressions(rule *metasrvpb.ExpressionRule, schema *metasrvpb.TableSchema) (*metasrvpb.PartitionRule, error) {
	p, err := newExpression(rule, schema)
	if err != nil {
		return nil, err
	}
	var columns []string
	for k, name := range p.columns {
		if p.tree.dependsOn(k) || k == 0 && p.tree.isLeaf() {
			columns = append(columns, name)
		}
	}
	orders, expressions := [][]string{columns}, p.expressionsOf(p.tree)
	if len(columns) <= maxReorderedColumns {
		orders = permutations(columns)
	}
	for _, order := range orders {
		reordered, err := newExpression(&metasrvpb.ExpressionRule{Columns: order, Partitions: expressions}, schema)
		if err != nil {
			continue // too complex in this order
		}
		if ranges := reordered.rangeRule(); ranges != nil {
			return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Range{Range: ranges}}, nil
		}
	}
	return &metasrvpb.PartitionRule{Rule: &metasrvpb.PartitionRule_Expression{Expression: rule}}, nil
}

// dependsOn reports whether the column at the given depth affects the partition of any row.
func (t tree) dependsOn(depth int) bool {
	if depth == 0 {
		return len(t.children) > 1
	}
	return slices.ContainsFunc(t.children, func(child tree) bool { return child.dependsOn(depth - 1) })
}

// permutations returns all orders of names, the given order first.
func permutations(names []string) (all [][]string) {
	if len(names) == 1 {
		return [][]string{names}
	}
	for i := range names {
		for _, rest := range permutations(slices.Concat(names[:i], names[i+1:])) {
			all = append(all, append([]string{names[i]}, rest...))
		}
	}
	return all
}

// rangeRule returns the RangeRule that equals p.tree, or nil if a partition is not one range of
// rows in the order of p.columns.
func (p *Partitioner) rangeRule() *metasrvpb.RangeRule {
	var bounds [][]Value
	ok, previous := true, -1
	p.tree.eachLeaf(nil, func(path []interval, partition int) {
		for k := range len(path) - 1 {
			ok = ok && path[k].isSingleValue(p.types[k]) // else the partitions below alternate
		}
		if previous >= 0 && partition != previous {
			bounds = append(bounds, p.boundBefore(path))
		}
		previous = partition
	})
	bounds = append(bounds, slices.Repeat([]Value{MaxValue()}, len(p.columns)))
	rule := &metasrvpb.RangeRule{Columns: p.columns}
	for _, values := range bounds {
		bound := &metasrvpb.RangeBound{}
		for _, v := range values {
			ok = ok && !v.IsNull()
			bound.Values = append(bound.Values, v.Proto())
		}
		rule.Bounds = append(rule.Bounds, bound)
	}
	if !ok || len(bounds) != p.Len() {
		return nil
	}
	return rule
}

// boundBefore returns the bound below the first row of path. It avoids NULL if it can: the bound
// (5, NULL) becomes (4, MAXVALUE).
func (p *Partitioner) boundBefore(path []interval) []Value {
	bound, last := make([]Value, len(p.columns)), 0
	for k := range bound {
		bound[k] = p.domain(k).lower
		if k < len(path) && compareValues(path[k].lower, bound[k]) > 0 {
			bound[k], last = path[k].lower, k
		}
	}
	if previous, ok := predecessor(bound[last]); ok && last+1 < len(bound) {
		return slices.Concat(bound[:last], []Value{previous}, slices.Repeat([]Value{MaxValue()}, len(bound)-last-1))
	}
	return bound
}
