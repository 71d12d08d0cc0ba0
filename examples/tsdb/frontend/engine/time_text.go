package engine

import (
	"slices"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// timeToTextExpr is an expression that formats a DATE or TIME as MySQL displays it. go-mysql-server
// appends a time of day to a DATE, and can't convert a TIME.
type timeToTextExpr struct{ expression.UnaryExpression }

// castTimesToText converts DATE and TIME expressions to text. It returns other expressions
// unchanged.
func castTimesToText(of []sql.Expression) []sql.Expression {
	texts := slices.Clone(of)
	for i, e := range texts {
		if types.IsDateType(e.Type()) || types.IsTimespan(e.Type()) {
			texts[i] = &timeToTextExpr{expression.UnaryExpression{Child: e}}
		}
	}
	return texts
}

// rewriteTimeToTextCast rewrites a string cast of a DATE or TIME to use MySQL's display format.
func rewriteTimeToTextCast(e sql.Expression) (sql.Expression, error) {
	cast, ok := e.(*expression.Convert)
	if !ok || !types.IsTextOnly(cast.Type()) || !types.IsDateType(cast.Child.Type()) && !types.IsTimespan(cast.Child.Type()) {
		return nil, nil
	}
	return cast.WithChildren(castTimesToText(cast.Children())...)
}

// String implements sql.Expression.
func (t *timeToTextExpr) String() string { return t.Child.String() }

// Type implements sql.Expression.
func (*timeToTextExpr) Type() sql.Type { return types.LongText }

// WithChildren implements sql.Expression.
func (t *timeToTextExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(t, len(children), 1)
	}
	return &timeToTextExpr{expression.UnaryExpression{Child: children[0]}}, nil
}

// Eval implements sql.Expression.
func (t *timeToTextExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	v, err := t.Child.Eval(ctx, row)
	switch v := v.(type) {
	case time.Time:
		return v.Format(time.DateOnly), err
	case types.Timespan:
		return v.String(), err
	}
	return v, err
}
