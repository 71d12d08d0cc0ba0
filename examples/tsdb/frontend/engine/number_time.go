package engine

import (
	"fmt"
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

func castNumberToTime(e sql.Expression) sql.Expression {
	if !types.IsNumber(e.Type()) {
		return e
	}
	return &numberToTimeExpr{expression.UnaryExpression{Child: e}}
}

// numberToTimeExpr is an expression that converts a number such as 20260802153000 to a DATETIME.
type numberToTimeExpr struct{ expression.UnaryExpression }

// String implements sql.Expression.
func (n *numberToTimeExpr) String() string { return n.Child.String() }

// Type implements sql.Expression.
func (*numberToTimeExpr) Type() sql.Type { return types.DatetimeMaxPrecision }

// WithChildren implements sql.Expression.
func (n *numberToTimeExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(n, len(children), 1)
	}
	return castNumberToTime(children[0]), nil
}

// Eval implements sql.Expression.
func (n *numberToTimeExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	v, err := n.Child.Eval(ctx, row)
	if err != nil || v == nil {
		return nil, err
	}
	number, ok := asDecimal(v)
	if !ok {
		return nil, fmt.Errorf("%v is no number", v)
	}
	if number.IsZero() {
		return time.Time{}, nil // MySQL's 0000-00-00, which is before all other times
	}
	if at, ok := parseNumericTime(number); ok {
		return at, nil
	}
	return nil, sqlError(erWrongValue, "HY000", "%s is compared with a time, but is none: times are written as "+
		"'2026-08-02 15:30:00' or 20260802153000, seconds since 1970 as FROM_UNIXTIME(%s)", number, number)
}

// parseNumericTime parses numbers of the form YYYYMMDD and YYYYMMDDhhmmss. The second form may have
// fractions of a second.
func parseNumericTime(number decimal.Decimal) (time.Time, bool) {
	const perDay = 1_000_000
	whole := number.IntPart()
	fraction := number.Sub(decimal.NewFromInt(whole)).Shift(9).IntPart()
	if whole < 100*perDay { // only a date
		whole *= perDay
	}
	digits := func(unit, count int64) int { return int(whole / unit % count) }
	year, month, day := digits(10_000*perDay, 10_000), time.Month(digits(100*perDay, 100)), digits(perDay, 100)
	hour, minute, second := digits(10_000, 100), digits(100, 100), digits(1, 100)
	at := time.Date(year, month, day, hour, minute, second, int(fraction), time.UTC)
	valid := year >= 1000 && whole < 10_000*10_000*perDay && at.Month() == month && at.Day() == day && at.Hour() == hour &&
		at.Minute() == minute && at.Second() == second
	return at, valid
}
