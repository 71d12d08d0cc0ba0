package engine

import (
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// rewriteTimeArithmetic applies MySQL's time-to-number conversion in arithmetic and numeric casts:
// 2026-08-02 becomes 20260802. go-mysql-server would use Unix seconds, drop the time of day, or
// return 0.
func rewriteTimeArithmetic(e sql.Expression) (sql.Expression, error) {
	switch e := e.(type) {
	case *expression.Arithmetic:
		if _, ok := e.LeftChild.(*expression.Interval); ok {
			return nil, nil
		}
		if _, ok := e.RightChild.(*expression.Interval); ok {
			return nil, nil
		}
	case *expression.Convert:
		if !types.IsNumber(e.Type()) {
			return nil, nil
		}
	case *expression.UnaryMinus, *expression.Div, *expression.IntDiv, *expression.Mod:
	default:
		return nil, nil
	}
	children, changed := e.Children(), false
	numbers := make([]sql.Expression, len(children))
	for i, c := range children {
		numbers[i] = castTimeToNumber(c)
		changed = changed || types.IsTime(c.Type())
	}
	if !changed {
		return nil, nil
	}
	return e.WithChildren(numbers...)
}

// castTimeToNumber wraps e in a conversion to a number if e has a date or datetime type. Otherwise
// it returns e.
func castTimeToNumber(e sql.Expression) sql.Expression {
	if !types.IsTime(e.Type()) {
		return e
	}
	return newTimeToNumberExpr(e)
}

// timeToNumberExpr is an expression that converts a date or datetime to a number of the form
// YYYYMMDD[hhmmss].
type timeToNumberExpr struct {
	expression.UnaryExpression
	typ   sql.Type
	scale int32
}

func newTimeToNumberExpr(e sql.Expression) *timeToNumberExpr {
	n := &timeToNumberExpr{UnaryExpression: expression.UnaryExpression{Child: e}, typ: types.Int64}
	if t, ok := e.Type().(sql.DatetimeType); ok && !types.IsDateType(t) && t.Precision() > 0 {
		n.scale = int32(t.Precision())
		n.typ = types.MustCreateDecimalType(20, uint8(t.Precision()))
	}
	return n
}

// String implements sql.Expression.
func (n *timeToNumberExpr) String() string { return n.Child.String() }

// Type implements sql.Expression.
func (n *timeToNumberExpr) Type() sql.Type { return n.typ }

// WithChildren implements sql.Expression.
func (n *timeToNumberExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(n, len(children), 1)
	}
	return newTimeToNumberExpr(children[0]), nil
}

// Eval implements sql.Expression.
func (n *timeToNumberExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	v, err := n.Child.Eval(ctx, row)
	if err != nil || v == nil {
		return nil, err
	}
	at, ok := v.(time.Time)
	if !ok {
		converted, _, err := types.DatetimeMaxPrecision.Convert(ctx, v)
		if err != nil {
			return nil, err
		}
		at = converted.(time.Time)
	}
	year, month, day := at.Date()
	digits := int64(year*10_000 + int(month)*100 + day)
	if types.IsDateType(n.Child.Type()) {
		return digits, nil
	}
	hour, minute, second := at.Clock()
	digits = digits*1_000_000 + int64(hour*10_000+minute*100+second)
	if n.scale == 0 {
		return digits, nil
	}
	return decimal.New(digits, 0).Add(decimal.New(int64(at.Nanosecond()), -9)).Truncate(n.scale), nil
}
