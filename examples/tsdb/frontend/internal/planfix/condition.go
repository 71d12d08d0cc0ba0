package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// condition prepares the condition of WHERE or of a join for hash joins.
func (r *rewriter) condition(e sql.Expression) sql.Expression {
	r.rejectAggregates(e)
	var parts []sql.Expression
	for _, c := range expression.SplitConjunction(e) {
		if parts = append(parts, r.hashable(c)); is[*expression.Or](c) {
			parts = append(parts, r.impliedEqualities(c)...)
		}
	}
	return expression.JoinAnd(parts...)
}

// impliedEqualities returns the hashable equalities that each alternative of e requires.
func (r *rewriter) impliedEqualities(e sql.Expression) []sql.Expression {
	switch e := e.(type) {
	case *expression.And:
		return append(r.impliedEqualities(e.LeftChild), r.impliedEqualities(e.RightChild)...)
	case *expression.Or:
		right := r.impliedEqualities(e.RightChild)
		return slices.DeleteFunc(r.impliedEqualities(e.LeftChild), func(a sql.Expression) bool {
			return !slices.ContainsFunc(right, func(b sql.Expression) bool { return expr.Same(a, b) })
		})
	}
	if e = r.hashable(e); is[*expression.Equals](e) {
		return []sql.Expression{e}
	}
	return nil
}

func (r *rewriter) rejectAggregates(list ...sql.Expression) {
	if anyHas(list, is[*expr.Aggregate]) {
		r.ok(expr.ErrMisplacedAggregate)
	}
}

// hashable rewrites an equality between two tables, including those that USING stands for.
func (r *failure) hashable(e sql.Expression) sql.Expression {
	sides := e.Children()
	if is[*expression.Not](e) && is[*expression.Not](sides[0]) { // as in NOT a <> b
		if equals := r.hashable(sides[0].Children()[0]); is[*expression.Equals](equals) {
			return equals
		}
	}
	c, isCall := e.(*expr.Call)
	isNullSafe := isCall && c.FunctionName() == "<=>"
	if !is[*expression.Equals](e) {
		if !isCall || c.FunctionName() != "=" && !isNullSafe || anyHas(sides, isVolatile) || anyHas(sides, runsForEachRow) {
			return e
		}
		if a, b := tablesOf(sides[0]), tablesOf(sides[1]); a.Empty() || b.Empty() || a.Intersects(b) {
			return e
		}
	}
	if equals, err := expr.HashableEquals(sides[0], sides[1], isNullSafe); r.ok(err) {
		return equals
	}
	return e
}

func tablesOf(e sql.Expression) (tables sql.FastIntSet) {
	sql.Inspect(e, func(e sql.Expression) bool {
		if field, ok := e.(*expression.GetField); ok {
			tables.Add(int(field.TableId()))
		}
		return true
	})
	return tables
}

// exists turns EXISTS into IN if only equalities correlate it, so that its table is read once. The
// engine's own rule would drop GROUP BY and LIMIT, and treat NOT EXISTS like NOT IN.
func (r *rewriter) exists(e *plan.ExistsSubquery) sql.Expression {
	n := e.Query.Query
	if limit, ok := n.(*plan.Limit); ok && limit.Limit.String() == "1" {
		n = limit.Child
	}
	items, ok := n.(*plan.Project)
	if !ok {
		return e
	}
	outer := e.Query.Correlated()
	filter, ok := items.Child.(*plan.Filter)
	if !ok || !isIndependent(filter.Child, outer) {
		return e
	}
	outerKeys, innerKeys, outerOnly, rest := splitCorrelation(filter.Expression, outer)
	if len(outerKeys) == 0 || anyHas(rest, correlates(outer)) {
		return e
	}
	rows := filter.Child
	if len(rest) > 0 {
		rows = plan.NewFilter(expression.JoinAnd(rest...), rows)
	}
	keys := e.Query.WithQuery(plan.NewDistinct(plan.NewProject(innerKeys, rows))).WithCorrelated(sql.ColSet{})
	in, err := expr.NewInSubquery(expression.Tuple(outerKeys), keys)
	if err == nil {
		in, err = expr.New("is true", expression.JoinAnd(append(outerOnly, in)...))
	}
	if !r.ok(err) {
		return e
	}
	return in
}

// splitCorrelation returns the sides of the equalities between outer and inner columns, the
// conditions on only outer columns, and the other conditions.
func splitCorrelation(condition sql.Expression, outer sql.ColSet) (outerKeys, innerKeys, outerOnly, rest []sql.Expression) {
	isOuter := func(e sql.Expression) bool {
		parts := []sql.Expression{e}
		return anyHas(parts, correlates(outer)) && usedColumns(parts).SubsetOf(outer) && !anyHas(parts, isVolatile) && !anyHas(parts, runsForEachRow)
	}
	for _, c := range expression.SplitConjunction(condition) {
		sides := c.Children()
		switch i := slices.IndexFunc(sides, isOuter); {
		case isOuter(c):
			outerOnly = append(outerOnly, c)
		case is[*expression.Equals](c) && i >= 0 && !transform.InspectExpr(sides[1-i], correlates(outer)):
			outerKeys, innerKeys = append(outerKeys, sides[i]), append(innerKeys, sides[1-i])
		default:
			rest = append(rest, c)
		}
	}
	return outerKeys, innerKeys, outerOnly, rest
}

func hasField(e sql.Expression, matches func(*expression.GetField) bool) bool {
	return transform.InspectExpr(e, func(e sql.Expression) bool {
		f, ok := e.(*expression.GetField)
		return ok && matches(f)
	})
}

// correlates matches the given outer columns, and the subqueries that use them.
func correlates(outer sql.ColSet) func(sql.Expression) bool {
	return func(e sql.Expression) bool {
		f, isField := e.(*expression.GetField)
		s, isSubquery := e.(*plan.Subquery)
		return isField && outer.Contains(f.Id()) || isSubquery && s.Correlated().Intersects(outer)
	}
}

// isIndependent reports whether a FROM clause needs none of the outer columns.
func isIndependent(from sql.Node, outer sql.ColSet) bool {
	switch n := from.(type) {
	case *plan.JoinNode:
		return isIndependent(n.Left(), outer) && isIndependent(n.Right(), outer) && !anyHas(n.Expressions(), correlates(outer))
	case *plan.SubqueryAlias:
		return n.Correlated.Empty()
	}
	return isTable(from)
}

func isTable(n sql.Node) bool {
	if alias, ok := n.(*plan.TableAlias); ok {
		n = alias.Child
	}
	t, ok := n.(*plan.ResolvedTable)
	return ok && !plan.IsDualTable(t.Table)
}

func is[T sql.Expression](e sql.Expression) bool {
	_, ok := e.(T)
	return ok
}

// anyHas reports whether a part of one of the expressions matches.
func anyHas(list []sql.Expression, matches func(sql.Expression) bool) bool {
	return slices.ContainsFunc(list, func(e sql.Expression) bool { return transform.InspectExpr(e, matches) })
}
