package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// condition prepares the condition of WHERE or of a join for the engine's join planner.
func (r *rewriter) condition(e sql.Expression) sql.Expression {
	r.rejectAggregates(e)
	return expression.JoinAnd(each(expression.SplitConjunction(e), r.hashable)...)
}

func (r *rewriter) rejectAggregates(list ...sql.Expression) {
	if anyHas(list, is[*expr.Aggregate]) {
		r.ok(expr.ErrMisplacedAggregate)
	}
}

// hashable rewrites an equality between two tables, including those that USING stands for.
func (r *rewriter) hashable(e sql.Expression) sql.Expression {
	sides := e.Children()
	if !is[*expression.Equals](e) {
		if c, ok := e.(*expr.Call); !ok || c.FunctionName() != "=" || anyHas(sides, is[*plan.Subquery]) {
			return e
		}
		if a, b := tablesOf(sides[0]), tablesOf(sides[1]); a.Empty() || b.Empty() || a.Intersects(b) {
			return e
		}
	}
	if equals, err := expr.HashableEquals(sides[0], sides[1]); r.ok(err) {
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
	items, ok := e.Query.Query.(*plan.Project)
	if !ok {
		return e
	}
	filter, ok := items.Child.(*plan.Filter)
	if !ok || !isTable(filter.Child) || transform.InspectExpr(filter.Expression, is[*plan.Subquery]) {
		return e
	}
	outerKeys, innerKeys, rest := splitCorrelation(filter.Expression, e.Query.Correlated())
	if len(outerKeys) == 0 {
		return e
	}
	rows := filter.Child
	if len(rest) > 0 {
		rows = plan.NewFilter(expression.JoinAnd(rest...), rows)
	}
	keys := e.Query.WithQuery(plan.NewDistinct(plan.NewProject(innerKeys, rows))).WithCorrelated(sql.ColSet{})
	in, err := expr.NewInSubquery(expression.Tuple(outerKeys), keys)
	if err == nil {
		in, err = expr.New("is true", in)
	}
	if !r.ok(err) {
		return e
	}
	return in
}

// splitCorrelation returns the sides of the equalities between outer and inner columns, and the
// other conditions. It returns nothing if one of those has an outer column.
func splitCorrelation(condition sql.Expression, outer sql.ColSet) (outerKeys, innerKeys, rest []sql.Expression) {
	uses := func(e sql.Expression, isOuter bool) bool {
		return transform.InspectExpr(e, func(e sql.Expression) bool {
			field, ok := e.(*expression.GetField)
			return ok && outer.Contains(field.Id()) == isOuter
		})
	}
	for _, c := range expression.SplitConjunction(condition) {
		if !uses(c, true) {
			rest = append(rest, c)
			continue
		}
		sides := c.Children()
		inner := slices.IndexFunc(sides, func(side sql.Expression) bool { return !uses(side, true) })
		if !is[*expression.Equals](c) || inner < 0 || uses(sides[1-inner], false) {
			return nil, nil, nil
		}
		outerKeys, innerKeys = append(outerKeys, sides[1-inner]), append(innerKeys, sides[inner])
	}
	return outerKeys, innerKeys, rest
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
