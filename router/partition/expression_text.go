package partition

import (
	"slices"
	"strings"

	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Expressions returns an expression for each partition of a range rule or an expression rule, and
// nil for other rules. The caller must not modify the result.
func (p *Partitioner) Expressions() []*metasrvpb.PartitionExpression {
	if len(p.bounds) > 0 {
		return p.expressionsOf(p.rangeTree(0, p.bounds, 0))
	}
	return p.expressions
}

// rangeTree returns the tree for the rows that equal bounds in the columns before k. below is the
// number of bounds that are lower than these rows.
func (p *Partitioner) rangeTree(k int, bounds [][]Value, below int) tree {
	if len(bounds) == 0 || k == len(p.columns) {
		return tree{partition: below + len(bounds)}
	}
	ends := []Value{p.domain(k).lower}
	for _, b := range bounds {
		ends = append(ends, b[k], successor(b[k], p.types[k]))
	}
	t := cutAt(ends)
	for i := range t.children {
		n := 0
		for n < len(bounds) && compareValues(bounds[n][k], t.children[i].lower) == 0 {
			n++
		}
		child := p.rangeTree(k+1, bounds[:n], below)
		t.children[i].children, t.children[i].partition = child.children, child.partition
		bounds, below = bounds[n:], below+n
	}
	return newBranch(t.children)
}

// expressionsOf returns the expressions of the partitions, with a term for each leaf of t.
func (p *Partitioner) expressionsOf(t tree) []*metasrvpb.PartitionExpression {
	all := make([]*metasrvpb.PartitionExpression, p.Len())
	for i := range all {
		all[i] = &metasrvpb.PartitionExpression{}
	}
	t.eachLeaf(nil, func(path []interval, partition int) {
		term := &metasrvpb.PartitionTerm{}
		for k, in := range path {
			term.AllOf = append(term.AllOf, p.comparisonsOf(k, in)...)
		}
		all[partition].AnyOf = append(all[partition].AnyOf, term)
	})
	return all
}

// comparisonsOf returns the comparisons that restrict column k to in.
func (p *Partitioner) comparisonsOf(k int, in interval) (list []*metasrvpb.PartitionComparison) {
	add := func(op metasrvpb.PartitionOperator, v Value) {
		list = append(list, &metasrvpb.PartitionComparison{Column: p.columns[k], Op: op, Value: v.Proto()})
	}
	limit := func(op, opForPredecessor metasrvpb.PartitionOperator, v Value) {
		if isAwkward(v) {
			op = opForPredecessor
			v, _ = predecessor(v)
		}
		add(op, v)
	}
	switch {
	case in.isSingleValue(p.types[k]):
		add(opEqual, in.lower)
		return list
	case compareValues(in.lower, minValue(p.types[k])) > 0:
		limit(opGreaterOrEqual, opGreater, in.lower)
	case p.nullable[k] && !in.lower.IsNull():
		add(opNotEqual, Null())
	}
	if !in.upper.IsMaxValue() {
		limit(opLess, opLessOrEqual, in.upper)
	}
	return list
}

var operatorSymbols = map[metasrvpb.PartitionOperator]string{
	opEqual: "=", opNotEqual: "!=", opLess: "<", opLessOrEqual: "<=", opGreater: ">", opGreaterOrEqual: ">=",
}

// FormatExpression returns e in the style of SQL, such as "a < 10 AND b = 'x' OR a = 10". If
// operands is not nil, it formats the two sides of each comparison.
func FormatExpression(e *metasrvpb.PartitionExpression, operands func(*metasrvpb.PartitionComparison) (column, value string)) string {
	var terms []string
	for _, term := range e.GetAnyOf() {
		var parts []string
		for _, c := range term.GetAllOf() {
			v, _ := FromProto(c.GetValue()) // New reports an invalid value
			column, op, value := c.GetColumn(), operatorSymbols[c.GetOp()], v.String()
			if operands != nil {
				column, value = operands(c)
			}
			switch {
			case v.IsNull() && c.GetOp() == opEqual:
				op = "IS"
			case v.IsNull() && c.GetOp() == opNotEqual:
				op = "IS NOT"
			}
			parts = append(parts, column+" "+op+" "+value)
		}
		terms = append(terms, strings.Join(parts, " AND "))
	}
	switch {
	case len(terms) == 0:
		return "FALSE"
	case slices.Contains(terms, ""):
		return "TRUE"
	}
	return strings.Join(terms, " OR ")
}
