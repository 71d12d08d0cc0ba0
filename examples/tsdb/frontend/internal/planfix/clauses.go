package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// Layout describes the clauses of a SELECT. Their operands are WHERE, HAVING, the keys of GROUP BY
// and the keys of ORDER BY.
type Layout struct {
	Distinct  bool
	GroupKeys int
	// Descending has an entry for each key of ORDER BY.
	Descending []bool
}

// New returns a condition that carries the clauses through the engine's plan builder to Rule.
func (l Layout) New(operands ...sql.Expression) (sql.Expression, error) {
	return &clauses{Tuple: operands, Layout: l}, nil
}

// WithAliases takes a subquery that selects some aliases and then the result of Layout.New. It
// returns those clauses, whose own subqueries may read the aliases.
func WithAliases(subquery sql.Expression) (sql.Expression, error) {
	items := selectList(subquery.(*plan.Subquery).Query)
	c := withoutAlias(items[len(items)-1]).(*clauses)
	return &clauses{c.Tuple, c.Layout, items[:len(items)-1]}, nil
}

type clauses struct {
	expression.Tuple
	Layout
	aliases []sql.Expression
}

// WithChildren implements sql.Expression.
func (c *clauses) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return &clauses{children, c.Layout, c.aliases}, nil
}

// Eval implements sql.Expression. It is reached only in a statement that Rule doesn't know.
func (*clauses) Eval(*sql.Context, sql.Row) (any, error) {
	return nil, expr.Refuse("a subquery in this place", "run it as a statement of its own")
}

// position is a key such as the 1 in ORDER BY 1.
type position struct{ *expression.Literal }

// NewPosition marks its one argument as a position in the select list, if it is an integer.
func NewPosition(args ...sql.Expression) (sql.Expression, error) {
	if l, ok := args[0].(*expression.Literal); ok && types.IsInteger(l.Type()) {
		return position{l}, nil
	}
	return args[0], nil
}

// clausesBelow returns the clauses and the FROM of a select list, or nil.
func clausesBelow(items *plan.Project) (*clauses, sql.Node) {
	below := items.Child
	if aliases, ok := below.(*plan.Project); ok { // the engine computes them twice
		below = aliases.Child
	}
	if filter, ok := below.(*plan.Filter); ok {
		c, _ := filter.Expression.(*clauses)
		return c, filter.Child
	}
	return nil, nil
}

// hasClauses reports whether n has a SELECT that Rule has not yet completed.
func hasClauses(n sql.Node) bool {
	switch n := n.(type) {
	case *plan.InsertInto:
		return hasClauses(n.Source)
	case *plan.DescribeQuery:
		return hasClauses(n.Query())
	case *plan.Filter, *plan.Set, *plan.Values:
		return anyHas(n.(sql.Expressioner).Expressions(), func(e sql.Expression) bool {
			s, ok := e.(*plan.Subquery)
			return is[*clauses](e) || ok && hasClauses(s.Query)
		})
	}
	return n != nil && slices.ContainsFunc(n.Children(), hasClauses)
}
