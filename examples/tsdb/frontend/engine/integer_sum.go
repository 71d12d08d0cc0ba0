package engine

import (
	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function/aggregation"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// integerSumType is the DECIMAL result type of a SUM of integers.
var integerSumType = types.MustCreateDecimalType(41, 0)

// castIntegerSumsToDecimal changes the result type of integer sums to DECIMAL, as in MySQL. A
// DOUBLE above a million is sent in exponent notation, which clients can't parse as an integer.
func castIntegerSumsToDecimal(n sql.Node) (sql.Node, transform.TreeIdentity, error) {
	switch n := n.(type) {
	case *plan.Limit, *plan.Offset, *plan.Distinct:
		child, same, err := castIntegerSumsToDecimal(n.Children()[0])
		if err != nil || same {
			return n, transform.SameTree, err
		}
		changed, err := n.WithChildren(child)
		return changed, transform.NewTree, err
	case *plan.SetOp:
		return castUnionSumsToDecimal(n)
	case *plan.Project:
		sums := integerSumColumns(n.Child)
		return transform.OneNodeExpressions(n, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
			if f, ok := e.(*expression.GetField); ok && sums[f.Id()] {
				return &decimalColumn{expression.UnaryExpression{Child: f}}, transform.NewTree, nil
			}
			return e, transform.SameTree, nil
		})
	}
	return n, transform.SameTree, nil
}

// castUnionSumsToDecimal applies castIntegerSumsToDecimal to both sides of a UNION. A UNION takes
// its column types from the left side, so retyping only that side would misdeclare the right side's
// values. In that case, n is left unchanged.
func castUnionSumsToDecimal(n *plan.SetOp) (sql.Node, transform.TreeIdentity, error) {
	left, unchanged, err := castIntegerSumsToDecimal(n.Left())
	if err != nil || unchanged {
		return n, transform.SameTree, err
	}
	right, _, err := castIntegerSumsToDecimal(n.Right())
	if err != nil {
		return n, transform.SameTree, err
	}
	in := right.Schema()
	for i, c := range left.Schema() {
		if c.Type.Equals(integerSumType) && !in[i].Type.Equals(integerSumType) {
			return n, transform.SameTree, nil
		}
	}
	changed, err := n.WithChildren(left, right)
	return changed, transform.NewTree, err
}

// integerSumColumns returns the column ids of integer sums and of their aliases.
func integerSumColumns(n sql.Node) map[sql.ColumnId]bool {
	sums := map[sql.ColumnId]bool{}
	transform.InspectUp(n, func(n sql.Node) bool {
		with, ok := n.(sql.Expressioner)
		if !ok {
			return false
		}
		for _, e := range with.Expressions() {
			switch e := e.(type) {
			case *float64Aggregate:
				sums[e.Id()] = e.isIntegerSum()
			case *expression.Alias:
				f, ok := e.Child.(*expression.GetField)
				sums[e.Id()] = ok && sums[f.Id()]
			}
		}
		return false
	})
	delete(sums, 0)
	return sums
}

func (a *float64Aggregate) isIntegerSum() bool {
	_, ok := a.Aggregation.(*aggregation.Sum)
	return ok && types.IsInteger(a.Children()[0].Type())
}

// decimalColumn wraps an integer sum to declare its result column as DECIMAL.
type decimalColumn struct{ expression.UnaryExpression }

// Name implements sql.Nameable.
func (c *decimalColumn) Name() string {
	if n, ok := c.Child.(sql.Nameable); ok {
		return n.Name()
	}
	return c.Child.String()
}

// String implements sql.Expression.
func (c *decimalColumn) String() string { return c.Child.String() }

// Type implements sql.Expression.
func (*decimalColumn) Type() sql.Type { return integerSumType }

// Eval implements sql.Expression.
func (c *decimalColumn) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	return c.Child.Eval(ctx, row)
}

// WithChildren implements sql.Expression.
func (c *decimalColumn) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(c, len(children), 1)
	}
	return &decimalColumn{expression.UnaryExpression{Child: children[0]}}, nil
}
