package pushdown

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
	tsdbpb "github.com/metasrv/metasrv/examples/tsdb/proto/tsdb/v1"
)

const (
	eq        = tsdbpb.Comparison_COMPARISON_EQ
	ne        = tsdbpb.Comparison_COMPARISON_NE
	lt        = tsdbpb.Comparison_COMPARISON_LT
	le        = tsdbpb.Comparison_COMPARISON_LE
	gt        = tsdbpb.Comparison_COMPARISON_GT
	ge        = tsdbpb.Comparison_COMPARISON_GE
	in        = tsdbpb.Comparison_COMPARISON_IN
	isNull    = tsdbpb.Comparison_COMPARISON_IS_NULL
	isNotNull = tsdbpb.Comparison_COMPARISON_IS_NOT_NULL
)

// maxConditions and maxValues keep a request within the limits of the datanodes.
const (
	maxConditions = 500
	maxValues     = 30_000
)

var (
	comparisons = map[string]tsdbpb.Comparison{"=": eq, "<": lt, "<=": le, ">": gt, ">=": ge}
	mirrored    = map[tsdbpb.Comparison]tsdbpb.Comparison{eq: eq, lt: gt, le: ge, gt: lt, ge: le}
	negated     = map[tsdbpb.Comparison]tsdbpb.Comparison{eq: ne, ne: eq, lt: ge, le: gt, gt: le, ge: lt}
)

// splitFilters converts filters to conditions, and returns the filters that have none.
func (p planner) splitFilters(filters []sql.Expression) (conditions []cluster.Condition, residual []sql.Expression) {
	values := 0
	for _, f := range filters {
		converted, total := p.convert(f), values
		for _, c := range converted {
			total += len(c.Values)
		}
		if converted == nil || len(conditions)+len(converted) > maxConditions || total > maxValues {
			residual = append(residual, f)
			continue
		}
		conditions, values = append(conditions, converted...), total
	}
	return conditions, residual
}

// convert returns conditions that select exactly the rows for which e is true, or nil.
func (p planner) convert(e sql.Expression) []cluster.Condition {
	if left, op, right, ok := asComparison(e); ok {
		return p.compare(left, op, right)
	}
	switch name, args := asCall(e); name {
	case "between":
		if low, high := p.compare(args[0], ge, args[1]), p.compare(args[0], le, args[2]); low != nil && high != nil {
			return append(low, high...)
		}
	case "isnull":
		if c, ok := args[0].(*columnRef); ok {
			return condition(c, isNull)
		}
	case "in":
		return p.convertIn(args[0], args[1:])
	}
	switch e := e.(type) {
	case *expression.Not:
		return negate(p.convert(e.Child))
	case *expression.Or:
		return union(p.convert(e.LeftChild), p.convert(e.RightChild))
	}
	return nil
}

// asComparison returns the parts of =, <, <=, > or >=. It moves a constant to the right side.
func asComparison(e sql.Expression) (left sql.Expression, op tsdbpb.Comparison, right sql.Expression, ok bool) {
	name, sides := asCall(e)
	if op, ok = comparisons[name]; !ok {
		return nil, op, nil, false
	}
	if isConstant(sides[0]) {
		return sides[1], mirrored[op], sides[0], true
	}
	return sides[0], op, sides[1], true
}

func (p planner) convertIn(left sql.Expression, list []sql.Expression) []cluster.Condition {
	var alternatives [][]cluster.Condition
	for _, e := range list {
		alternatives = append(alternatives, p.compare(left, eq, e))
	}
	return union(alternatives...)
}

// union returns one IN for alternatives that are all = or IN on the same column, or else nil.
func union(alternatives ...[]cluster.Condition) []cluster.Condition {
	if len(alternatives) == 0 {
		return nil
	}
	var values []any
	for _, a := range alternatives {
		if len(a) != 1 || a[0].Column != alternatives[0][0].Column || a[0].Comparison != eq && a[0].Comparison != in {
			return nil
		}
		values = append(values, a[0].Values...)
	}
	return []cluster.Condition{{Column: alternatives[0][0].Column, Comparison: in, Values: values}}
}

// negate returns the conditions for NOT of a single comparison, or else nil.
func negate(conditions []cluster.Condition) []cluster.Condition {
	if len(conditions) != 1 {
		return nil
	}
	c := conditions[0]
	if c.Comparison == isNull {
		return []cluster.Condition{{Column: c.Column, Comparison: isNotNull}}
	}
	if c.Comparison == in {
		c.Comparison = eq
	}
	var all []cluster.Condition
	for value := range slices.Chunk(c.Values, 1) {
		all = append(all, cluster.Condition{Column: c.Column, Comparison: negated[c.Comparison], Values: value})
	}
	return all
}

func condition(c *columnRef, op tsdbpb.Comparison, values ...any) []cluster.Condition {
	return []cluster.Condition{{Column: c.Name(), Comparison: op, Values: values}}
}
