package engine

import (
	"math"
	"math/big"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// rewriteDiv fixes DIV for decimals and floats. go-mysql-server rounds the quotient to two digits
// before truncating it, and so evaluates 299.0 DIV 300 as 1.
func rewriteDiv(e sql.Expression) (sql.Expression, error) {
	div, ok := e.(*expression.IntDiv)
	if !ok || !isFractionalType(div.LeftChild.Type()) && !isFractionalType(div.RightChild.Type()) {
		return nil, nil
	}
	return &truncatingDivExpr{div}, nil
}

func isFractionalType(t sql.Type) bool { return types.IsDecimal(t) || types.IsFloat(t) }

// truncatingDivExpr is a DIV that truncates the quotient without rounding it first.
type truncatingDivExpr struct{ *expression.IntDiv }

// WithChildren implements sql.Expression.
func (d *truncatingDivExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	e, err := d.IntDiv.WithChildren(children...)
	if err != nil {
		return nil, err
	}
	return &truncatingDivExpr{e.(*expression.IntDiv)}, nil
}

// Eval implements sql.Expression.
func (d *truncatingDivExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	left, err := d.LeftChild.Eval(ctx, row)
	if err != nil || left == nil {
		return nil, err
	}
	right, err := d.RightChild.Eval(ctx, row)
	if err != nil || right == nil {
		return nil, err
	}
	a, okA := asDecimal(left)
	b, okB := asDecimal(right)
	for _, v := range []any{left, right} {
		if f, ok := v.(float64); ok && !isFinite(f) {
			return nil, expression.ErrIntDivDataOutOfRange.New(left, right)
		}
	}
	if !okA || !okB || b.IsZero() {
		// Let go-mysql-server handle non-numeric operands and division by zero, so that it emits
		// its usual warning.
		return d.IntDiv.Eval(ctx, row)
	}
	quotient, _ := a.QuoRem(b, 0)
	if !quotient.BigInt().IsInt64() {
		return nil, expression.ErrIntDivDataOutOfRange.New(a.String(), b.String())
	}
	return quotient.IntPart(), nil
}

func isFinite(f float64) bool { return !math.IsInf(f, 0) && !math.IsNaN(f) }

func asDecimal(v any) (decimal.Decimal, bool) {
	switch n := v.(type) {
	case decimal.Decimal:
		return n, true
	case float64:
		if !isFinite(n) {
			return decimal.Decimal{}, false
		}
		return decimal.NewFromFloat(n), true
	case float32:
		return decimal.NewFromFloat32(n), true
	case uint64:
		return decimal.NewFromBigInt(new(big.Int).SetUint64(n), 0), true
	}
	i, ok := asInt64(v)
	return decimal.NewFromInt(i), ok
}
