package pushdown

import (
	"math/big"
	"reflect"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/shopspring/decimal"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// asCall returns the lower-case name and the arguments of a function or an operator.
func asCall(e sql.Expression) (name string, args []sql.Expression) {
	if e, ok := e.(sql.FunctionExpression); ok {
		return strings.ToLower(e.FunctionName()), e.Children()
	}
	return "", nil
}

// isConstant reports whether e has the same value for all rows.
func isConstant(e sql.Expression) bool { return isPure(e) && len(columnsOf(e)) == 0 }

// isPure reports whether the value of e follows from the columns that it names, for the duration of
// a statement.
func isPure(e sql.Expression) bool {
	switch e.(type) {
	case *expression.Literal, outerValue, *expression.UserVar, *columnRef:
		return true
	case *expr.Call, *expression.And, *expression.Or, *expression.Not, *expression.CollatedExpression:
		return !slices.ContainsFunc(e.Children(), func(arg sql.Expression) bool { return !isPure(arg) })
	}
	return false
}

// constant returns the value of e, or nil if e is NULL, is not constant, or fails. The engine
// reports the failure when it evaluates e.
func (p planner) constant(e sql.Expression) any {
	if !isConstant(e) {
		return nil
	}
	v, err := e.Eval(p.ctx, nil)
	if err == nil {
		v, err = sql.UnwrapAny(p.ctx, v)
	}
	if err != nil {
		return nil
	}
	return v
}

// wholeNumber returns the value of e if e is an exact constant from 0 to limit.
func (p planner) wholeNumber(e sql.Expression, limit int64) (int64, bool) {
	d, ok := asDecimal(p.constant(e))
	return d.IntPart(), ok && d.IsInteger() && d.Sign() >= 0 && d.LessThanOrEqual(decimal.NewFromInt(limit))
}

// asDecimal converts a boolean, an integer or a decimal.
func asDecimal(v any) (decimal.Decimal, bool) {
	switch n := reflect.ValueOf(v); {
	case n.CanInt():
		return decimal.NewFromInt(n.Int()), true
	case n.CanUint():
		return decimal.NewFromBigInt(new(big.Int).SetUint64(n.Uint()), 0), true
	case v == true:
		return decimal.NewFromInt(1), true
	case v == false:
		return decimal.Zero, true
	}
	d, ok := v.(decimal.Decimal)
	return d, ok
}
