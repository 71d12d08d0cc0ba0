package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
)

// placeFilters moves the conditions of a filter or a join as close to their tables as they may go.
// The engine's rules for that find tables by name, and move conditions across outer joins.
func placeFilters(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	var p placer
	switch node := n.(type) {
	case *plan.Filter:
		n = node.Child
		for _, c := range expression.SplitConjunction(node.Expression) {
			n = p.filter(n, c)
		}
	case *plan.JoinNode:
		n = p.join(node.Left(), node.Right(), node.Op, node.Filter)
	default:
		return n, transform.SameTree, nil
	}
	return n, transform.NewTree, p.err
}

type placer struct{ failure }

// join returns a join with its conditions in place. It turns "a JOIN (b JOIN c)" into the chain
// "a JOIN b JOIN c", whose tables can be joined in any order.
func (p *placer) join(left, right sql.Node, op plan.JoinType, condition sql.Expression) sql.Node {
	conditions := expression.SplitConjunction(condition)
	if j, ok := right.(*plan.JoinNode); ok && op == plan.JoinTypeInner && !j.Op.IsFullOuter() && !anyHas(j.Expressions(), staysAbove) {
		var n sql.Node = plan.NewJoin(p.join(left, j.Left(), op, nil), j.Right(), j.Op, j.Filter)
		for _, c := range conditions {
			n = p.filter(n, c)
		}
		return n
	}
	j := plan.NewJoin(left, right, op, nil)
	for _, c := range conditions {
		j = p.on(j, c)
	}
	return j
}

// filter returns n with only the rows for which c is true.
func (p *placer) filter(n sql.Node, c sql.Expression) sql.Node {
	if f, ok := n.(*plan.Filter); ok {
		if below := p.below(f.Child, c); below != nil {
			return plan.NewFilter(f.Expression, below)
		}
		return plan.NewFilter(expression.NewAnd(f.Expression, c), f.Child)
	}
	if below := p.below(n, c); below != nil {
		return below
	}
	return plan.NewFilter(c, n)
}

// below is like filter, but returns nil if c has to stay above n.
func (p *placer) below(n sql.Node, c sql.Expression) sql.Node {
	if !canMove(c) {
		return nil
	}
	switch n := n.(type) {
	case *plan.JoinNode:
		if !is[*expression.Equals](c) {
			c = p.hashable(c) // above a derived table, its sides had the same table
		}
		if !uses(c, n.Right()) && !n.Op.IsFullOuter() {
			return p.withChildren(n, p.filter(n.Left(), c), n.Right())
		}
		if n.Op == plan.JoinTypeInner {
			return p.on(n, c)
		}
		return nil
	case *plan.SubqueryAlias:
		c = substitute(c, func(f *expression.GetField) sql.Expression { return n.ScopeMapping[f.Id()] })
	case *plan.Project:
		c = substitute(c, columnAmong(n.Projections))
	case *plan.GroupBy:
		c = substitute(c, columnAmong(n.GroupByExprs))
	case *plan.Sort, *plan.Distinct, *plan.Having:
	default:
		return nil
	}
	if c == nil {
		return nil
	}
	return p.withChildren(n, p.filter(n.Children()[0], c))
}

// on adds c to the condition of a join.
func (p *placer) on(j *plan.JoinNode, c sql.Expression) *plan.JoinNode {
	switch {
	case canMove(c) && !uses(c, j.Left()) && !j.Op.IsFullOuter() && !plan.IsEmptyTable(j.Right()):
		return plan.NewJoin(j.Left(), p.filter(j.Right(), c), j.Op, j.Filter)
	case canMove(c) && !uses(c, j.Right()) && j.Op == plan.JoinTypeInner:
		return plan.NewJoin(p.filter(j.Left(), c), j.Right(), j.Op, j.Filter)
	case j.Filter != nil:
		c = expression.NewAnd(j.Filter, c)
	}
	return plan.NewJoin(j.Left(), j.Right(), j.Op, c)
}

func canMove(c sql.Expression) bool {
	return transform.InspectExpr(c, is[*expression.GetField]) && !transform.InspectExpr(c, staysAbove)
}

// uses reports whether c may have a column of the tables in n.
func uses(c sql.Expression, n sql.Node) bool {
	if workingTable(n) != nil { // its columns are found by name
		return true
	}
	if table, ok := n.(plan.TableIdNode); ok {
		return hasField(c, func(f *expression.GetField) bool { return table.Columns().Empty() || table.Columns().Contains(f.Id()) })
	}
	return len(n.Children()) == 0 || slices.ContainsFunc(n.Children(), func(child sql.Node) bool { return uses(c, child) })
}

// substitute replaces all columns of c. It returns nil if one has no replacement.
func substitute(c sql.Expression, replacement func(*expression.GetField) sql.Expression) sql.Expression {
	if hasField(c, func(f *expression.GetField) bool { return replacement(f) == nil }) {
		return nil
	}
	c, _, _ = transform.Expr(c, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if f, ok := e.(*expression.GetField); ok {
			return replacement(f), transform.NewTree, nil
		}
		return e, transform.SameTree, nil
	})
	return c // nil after an error
}

// columnAmong finds the input column that an output only passes on.
func columnAmong(outputs []sql.Expression) func(*expression.GetField) sql.Expression {
	return func(f *expression.GetField) sql.Expression {
		for _, e := range outputs {
			if is[*expression.GetField](withoutAlias(e)) && e.(sql.IdExpression).Id() == f.Id() {
				return withoutAlias(e)
			}
		}
		return nil
	}
}
