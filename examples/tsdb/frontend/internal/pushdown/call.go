package pushdown

import (
	"math/big"
	"reflect"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/shopspring/decimal"
)

// asCall returns the lower-case name and the arguments of a function or an arithmetic operator.
func asCall(e sql.Expression) (name string, args []sql.Expression, ok bool) {
	switch e := e.(type) {
	case expression.ArithmeticOp:
		return strings.ToLower(e.Operator()), e.Children(), true
	case sql.FunctionExpression:
		return strings.ToLower(e.FunctionName()), e.Children(), true
	case *expression.Convert:
		return "cast", e.Children(), true
	}
	return "", nil, false
}

// isConstant reports whether e has the same value for all rows.
func isConstant(e sql.Expression) bool { return isPure(e) && len(columnsOf(e)) == 0 }

// isPure reports whether the value of e follows from the columns that it names, for the duration of
// a statement.
func isPure(e sql.Expression) bool {
	switch e.(type) {
	case *expression.Literal, *expression.UserVar, *columnRef:
		return true
	case sql.WindowAdaptableExpression:
		return false
	}
	switch name, _, _ := asCall(e); name {
	case "now", "current_timestamp", "localtime", "localtimestamp", "utc_timestamp", "unix_timestamp",
		"curdate", "current_date", "utc_date", "pi":
	case "rand", "random_bytes", "sleep", "sysdate", "last_insert_id", "get_lock", "release_lock":
		return false
	default:
		// Other leaves are subqueries, unknown columns, and functions such as UUID.
		volatile, ok := e.(sql.NonDeterministicExpression)
		if len(e.Children()) == 0 || ok && volatile.IsNonDeterministic() {
			return false
		}
	}
	return !slices.ContainsFunc(e.Children(), func(arg sql.Expression) bool { return arg != nil && !isPure(arg) })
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
