package engine

import (
	"time"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// rewriteInSubquery fixes IN (SELECT …) for operands of different types. go-mysql-server converts
// the left side to the subquery's type, and so evaluates 1.5 IN (SELECT 2) as true.
func rewriteInSubquery(e *plan.InSubquery) (sql.Expression, error) {
	query, ok := e.RightChild.(*plan.Subquery)
	if !ok {
		return nil, nil
	}
	left, right := e.LeftChild.Type(), query.Type()
	if tuple, ok := right.(types.TupleType); ok {
		if of, ok := left.(types.TupleType); ok && len(of) == len(tuple) {
			for i := range of {
				if !isComparableWithoutCast(of[i], tuple[i]) {
					return nil, notSupported("%s: column %d is compared with a value of another type: use a CAST", "IN (SELECT …)", i+1)
				}
			}
		}
		return nil, nil
	}
	if isComparableWithoutCast(left, right) || types.NumColumns(left) > 1 {
		return nil, nil
	}
	return newInSubqueryExpr(e)
}

// isComparableWithoutCast reports whether the engine compares values of these two types correctly.
func isComparableWithoutCast(a, b sql.Type) bool {
	switch {
	case a == types.Null || b == types.Null || types.IsDeferredType(a) || types.IsDeferredType(b):
		return true
	case types.IsNumber(a) || types.IsNumber(b):
		return types.IsInteger(a) && types.IsInteger(b) || a.Equals(b)
	case types.IsTimespan(a) != types.IsTimespan(b):
		return false
	}
	return true
}

// inSubqueryExpr implements a single-column IN (SELECT …). It converts both sides to a common type
// and compares them through a hash set.
type inSubqueryExpr struct {
	*plan.InSubquery
	// left is the left operand, and value reads the value from a subquery row. Both include MySQL's
	// implicit type conversion.
	left, value sql.Expression
	common      sql.Type
	// keys is a hash set of indexedValues, the latest subquery result. The set is rebuilt only when
	// the subquery returns a different slice.
	keys          map[any]bool
	hasNull       bool
	indexedValues []any
}

func newInSubqueryExpr(e *plan.InSubquery) (sql.Expression, error) {
	query := e.RightChild.(*plan.Subquery)
	value := expression.NewGetField(0, query.Type(), "value", true)
	o, err := coerceOperands(e.LeftChild, value)
	if err != nil {
		return nil, err
	}
	switch left, right := o.left.Type(), o.right.Type(); {
	case types.IsNumber(left) && types.IsBinaryType(right):
		o.right = castTextToNumber(o.right)
	case types.IsBinaryType(left) && types.IsNumber(right):
		o.left = castTextToNumber(o.left)
	}
	return &inSubqueryExpr{InSubquery: e, left: o.left, value: o.right, common: commonType([]sql.Expression{o.left, o.right})}, nil
}

// WithChildren implements sql.Expression.
func (in *inSubqueryExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	e, err := in.InSubquery.WithChildren(children...)
	if err != nil {
		return nil, err
	}
	return newInSubqueryExpr(e.(*plan.InSubquery))
}

// Eval implements sql.Expression.
func (in *inSubqueryExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	values, err := in.RightChild.(*plan.Subquery).EvalMultiple(ctx, row)
	if err != nil || len(values) == 0 {
		return false, err
	}
	left, err := in.hashKey(ctx, in.left, row)
	if err != nil || left == nil {
		return nil, err
	}
	if len(in.indexedValues) != len(values) || &in.indexedValues[0] != &values[0] {
		if err := in.buildKeySet(ctx, values); err != nil {
			return nil, err
		}
	}
	if !in.keys[left] && in.hasNull {
		return nil, nil
	}
	return in.keys[left], nil
}

func (in *inSubqueryExpr) buildKeySet(ctx *sql.Context, values []any) error {
	in.indexedValues, in.keys, in.hasNull = values, make(map[any]bool, len(values)), false
	for _, v := range values {
		k, err := in.hashKey(ctx, in.value, sql.Row{v})
		if err != nil {
			return err
		}
		if k == nil {
			in.hasNull = true
			continue
		}
		in.keys[k] = true
	}
	return nil
}

// hashKey evaluates e and returns the result as a map key, normalized so that equal values have
// equal keys.
func (in *inSubqueryExpr) hashKey(ctx *sql.Context, e sql.Expression, row sql.Row) (any, error) {
	v, err := e.Eval(ctx, row)
	if err != nil || v == nil {
		return nil, err
	}
	if v, _, err = in.common.Convert(ctx, v); err != nil {
		return nil, err
	}
	switch v := v.(type) {
	case decimal.Decimal:
		return v.String(), nil
	case time.Time:
		return v.UnixNano(), nil
	case types.Timespan:
		return int64(v), nil
	}
	return v, nil
}
