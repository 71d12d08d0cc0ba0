package engine

import (
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/expression/function"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// rewriteComparisons adds MySQL's implicit conversions to mixed-type comparisons, which
// go-mysql-server evaluates incorrectly. For example, 20260802153000 is converted to a DATETIME,
// '15:30' to a TIME, and '1abc' to the number 1.
func rewriteComparisons(e sql.Expression) (sql.Expression, error) {
	switch e := e.(type) {
	case *expression.Between:
		return rewriteBetween(e)
	case *expression.InTuple:
		return rewriteInList(e)
	case *expression.Case:
		return rewriteCase(e)
	case *plan.InSubquery:
		return rewriteInSubquery(e)
	case *function.NullIf:
		return rewriteNullIf(e)
	case expression.Comparer:
		return rewriteComparer(e)
	}
	return nil, nil
}

func rewriteComparer(e expression.Comparer) (sql.Expression, error) {
	o, err := coerceOperands(e.Left(), e.Right())
	if !o.changed() || err != nil {
		return nil, err
	}
	return e.WithChildren(o.left, o.right)
}

func rewriteNullIf(e *function.NullIf) (sql.Expression, error) {
	o, err := coerceOperands(e.LeftChild, e.RightChild)
	if !o.changed() || err != nil {
		return nil, err
	}
	same := expression.CaseBranch{Cond: expression.NewEquals(o.left, o.right), Value: expression.NewLiteral(nil, types.Null)}
	return expression.NewCase(nil, []expression.CaseBranch{same}, e.LeftChild), nil
}

// coercedOperands holds both sides of a comparison, with MySQL's implicit type conversions applied.
type coercedOperands struct {
	left, right sql.Expression
	// leftChanged and rightChanged report which sides were converted. Flags are needed because some
	// sql.Expression types are not comparable with ==.
	leftChanged, rightChanged bool
}

func (o coercedOperands) changed() bool { return o.leftChanged || o.rightChanged }

func coerceOperands(a, b sql.Expression) (coercedOperands, error) {
	x, isTuple := a.(expression.Tuple)
	if y, ok := b.(expression.Tuple); ok && isTuple && len(x) == len(y) {
		return coerceTupleOperands(x, y)
	} else if ok || isTuple {
		return coercedOperands{left: a, right: b}, nil // the engine refuses this comparison
	}
	for _, e := range []sql.Expression{a, b} {
		if mixesTimesAndNumbers(e) {
			return coercedOperands{}, notSupported(
				"%s is a time or a number, and can't be compared: write its numbers as times, such as '2026-08-02 15:30:00'", e)
		}
	}
	var o coercedOperands
	o.left, o.leftChanged = coerceForComparison(b, a)
	o.right, o.rightChanged = coerceForComparison(a, b)
	return o, nil
}

func coerceTupleOperands(a, b expression.Tuple) (coercedOperands, error) {
	left, right, all := make(expression.Tuple, len(a)), make(expression.Tuple, len(b)), coercedOperands{}
	for i := range a {
		o, err := coerceOperands(a[i], b[i])
		if err != nil {
			return coercedOperands{}, err
		}
		left[i], right[i] = o.left, o.right
		all.leftChanged, all.rightChanged = all.leftChanged || o.leftChanged, all.rightChanged || o.rightChanged
	}
	all.left, all.right = left, right
	return all, nil
}

// coerceForComparison applies the implicit conversion that MySQL uses when comparing value with
// other. isNew is false if none is needed.
func coerceForComparison(other, value sql.Expression) (_ sql.Expression, isNew bool) {
	t, to := value.Type(), other.Type()
	switch {
	case types.IsTime(to) && types.IsNumber(t):
		return castNumberToTime(value), true
	case types.IsTimespan(to) && (types.IsNumber(t) || types.IsTextOnly(t)):
		return expression.NewConvert(value, expression.ConvertToTime), true
	case types.IsNumber(to) && types.IsTextOnly(t):
		return castTextToNumber(value), true
	}
	return value, false
}

// mixesTimesAndNumbers reports whether e, such as an IF or CASE, can yield both times and numbers.
// MySQL compares such an expression as text, which is almost never intended.
func mixesTimesAndNumbers(e sql.Expression) bool {
	var values []sql.Expression
	switch e := e.(type) {
	case *argSelectorExpr:
		values = e.args[e.rule.firstResultArg:]
	case *expression.Case:
		for _, b := range e.Branches {
			values = append(values, b.Value)
		}
		if e.Else != nil {
			values = append(values, e.Else)
		}
	}
	return slices.ContainsFunc(values, mixesTimesAndNumbers) ||
		slices.ContainsFunc(values, func(e sql.Expression) bool { return types.IsTime(e.Type()) }) &&
			slices.ContainsFunc(values, func(e sql.Expression) bool { return types.IsNumber(e.Type()) })
}

func rewriteBetween(e *expression.Between) (sql.Expression, error) {
	low, err := coerceOperands(e.Val, e.Lower)
	if err != nil {
		return nil, err
	}
	high, err := coerceOperands(e.Val, e.Upper)
	switch {
	case err != nil:
		return nil, err
	case !low.changed() && !high.changed():
		return nil, nil
	case !low.leftChanged && !high.leftChanged:
		return expression.NewBetween(e.Val, low.right, high.right), nil
	}
	return expression.NewAnd(expression.NewGreaterThanOrEqual(low.left, low.right), expression.NewLessThanOrEqual(high.left, high.right)), nil
}

// rewriteInList adds implicit conversions to an IN list with mixed types. Values may need different
// conversions of the left side, so it builds one IN per conversion and joins them with OR.
func rewriteInList(e *expression.InTuple) (sql.Expression, error) {
	values, ok := e.Right().(expression.Tuple)
	if !ok {
		return nil, nil
	}
	type list struct {
		left   sql.Expression
		values expression.Tuple
	}
	lists, at, changed := []list{{left: e.Left()}}, map[string]int{}, false
	for _, v := range values {
		o, err := coerceOperands(e.Left(), v)
		if err != nil {
			return nil, err
		}
		changed = changed || o.changed()
		to := 0
		if o.leftChanged {
			key := fmt.Sprint(o.left.Type())
			if to = at[key]; to == 0 {
				to = len(lists)
				at[key], lists = to, append(lists, list{left: o.left})
			}
		}
		if hasSignednessMismatch(o.left.Type(), o.right) {
			o.right, changed = expression.NewConvertWithLengthAndScale(o.right, expression.ConvertToDecimal, 20, 0), true
		}
		lists[to].values = append(lists[to].values, o.right)
	}
	if !changed {
		return nil, nil
	}
	var all sql.Expression
	for _, l := range lists {
		switch {
		case len(l.values) == 0:
		case all == nil:
			all = expression.NewInTuple(l.left, l.values)
		default:
			all = expression.NewOr(all, expression.NewInTuple(l.left, l.values))
		}
	}
	return all, nil
}

// hasSignednessMismatch reports whether IN may confuse two different integers because only one side
// is unsigned. For example, -1 would match the largest BIGINT UNSIGNED.
func hasSignednessMismatch(left sql.Type, value sql.Expression) bool {
	if t := value.Type(); !types.IsInteger(left) || !types.IsInteger(t) || types.IsUnsigned(left) == types.IsUnsigned(t) {
		return false
	}
	l, ok := value.(*expression.Literal)
	if !ok {
		return true
	}
	i, ok := asInt64(l.Value())
	return !ok || i < 0
}

// rewriteCase rewrites CASE x WHEN y as CASE WHEN x = y if the comparison needs a conversion.
func rewriteCase(e *expression.Case) (sql.Expression, error) {
	if e.Expr == nil {
		return nil, nil
	}
	changed, branches := false, slices.Clone(e.Branches)
	for i, b := range branches {
		o, err := coerceOperands(e.Expr, b.Cond)
		if err != nil {
			return nil, err
		}
		branches[i].Cond, changed = expression.NewEquals(o.left, o.right), changed || o.changed()
	}
	if !changed {
		return nil, nil
	}
	return expression.NewCase(nil, branches, e.Else), nil
}
