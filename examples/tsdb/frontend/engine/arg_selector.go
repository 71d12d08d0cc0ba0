package engine

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// argSelectorExpr implements the SQL functions that return one of their arguments, such as IF and
// COALESCE. It converts the result to the arguments' common type. The go-mysql-server built-ins use
// a single argument's type, so IF(v IS NULL, 0, v) would truncate a float v to an integer.
type argSelectorExpr struct {
	rule *argSelectorFunc
	args []sql.Expression
	// values lists the arguments that can be the result. If the common type is text, DATE and TIME
	// arguments are converted to text.
	values []sql.Expression
	typ    sql.Type
}

// argSelectorFunc defines an SQL function that returns one of its arguments, such as IF or
// GREATEST.
type argSelectorFunc struct {
	name string
	// firstResultArg is the index of the first argument that may be returned.
	firstResultArg int
	// minArgs and maxArgs are the limits for the number of arguments.
	minArgs, maxArgs int
	// pick evaluates the function. The caller converts the result to the common type.
	pick func(ctx *sql.Context, row sql.Row, c *argSelectorExpr) (any, error)
	// comparesArgs is true for GREATEST and LEAST, which compare their arguments with each other.
	comparesArgs bool
}

var (
	_ sql.FunctionExpression = (*argSelectorExpr)(nil)
	_ sql.CollationCoercible = (*argSelectorExpr)(nil)
)

// maxVariadicArgs is the argument limit of variadic SQL functions such as COALESCE.
const maxVariadicArgs = 1 << 16

func (r *argSelectorFunc) toSQLFunction() sql.Function {
	return sql.FunctionN{Name: r.name, Fn: func(args ...sql.Expression) (sql.Expression, error) {
		if len(args) < r.minArgs || len(args) > r.maxArgs {
			return nil, sql.ErrInvalidArgumentNumber.New(strings.ToUpper(r.name), r.minArgs, len(args))
		}
		return r.newExpression(args)
	}}
}

func (r *argSelectorFunc) newExpression(args []sql.Expression) (sql.Expression, error) {
	c := &argSelectorExpr{rule: r, args: args, values: args[r.firstResultArg:]}
	c.typ = commonType(c.values)
	if !r.comparesArgs {
		if types.IsTextOnly(c.typ) {
			c.values = castTimesToText(c.values)
		}
		return c, nil
	}
	if mixesTimesAndNumbers(c) {
		return nil, notSupported("%s compares times with numbers: write the numbers as times, such as '2026-08-02 15:30:00'", c)
	}
	if slices.ContainsFunc(c.values, func(e sql.Expression) bool { return types.IsTime(e.Type()) }) && types.IsTextOnly(c.typ) {
		c.typ = types.DatetimeMaxPrecision // compare the strings as times
	}
	return c, nil
}

// evalIf implements IF.
func evalIf(ctx *sql.Context, row sql.Row, c *argSelectorExpr) (any, error) {
	holds, err := sql.EvaluateCondition(ctx, c.args[0], row)
	if err != nil {
		return nil, err
	}
	if sql.IsTrue(holds) {
		return c.values[0].Eval(ctx, row)
	}
	return c.values[1].Eval(ctx, row)
}

// evalCoalesce implements COALESCE and IFNULL.
func evalCoalesce(ctx *sql.Context, row sql.Row, c *argSelectorExpr) (any, error) {
	for _, e := range c.values {
		if v, err := e.Eval(ctx, row); v != nil || err != nil {
			return v, err
		}
	}
	return nil, nil
}

// greatestOrLeastEvaluator implements GREATEST if sign is 1, and LEAST if sign is -1.
func greatestOrLeastEvaluator(sign int) func(*sql.Context, sql.Row, *argSelectorExpr) (any, error) {
	return func(ctx *sql.Context, row sql.Row, c *argSelectorExpr) (any, error) {
		var extreme any
		for _, e := range c.values {
			v, err := e.Eval(ctx, row)
			if v == nil || err != nil {
				return nil, err
			}
			if v, _, err = c.typ.Convert(ctx, v); err != nil {
				return nil, err
			}
			if extreme == nil {
				extreme = v
				continue
			}
			order, err := c.typ.Compare(ctx, v, extreme)
			if err != nil {
				return nil, err
			}
			if order*sign > 0 {
				extreme = v
			}
		}
		return extreme, nil
	}
}

// Eval implements sql.Expression.
func (c *argSelectorExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	v, err := c.rule.pick(ctx, row, c)
	if v == nil || err != nil {
		return nil, err
	}
	v, _, err = c.typ.Convert(ctx, v)
	return v, err
}

// FunctionName implements sql.FunctionExpression.
func (c *argSelectorExpr) FunctionName() string { return c.rule.name }

// Description implements sql.FunctionExpression.
func (*argSelectorExpr) Description() string { return "returns one of its arguments" }

// Resolved implements sql.Expression.
func (c *argSelectorExpr) Resolved() bool {
	for _, e := range c.args {
		if !e.Resolved() {
			return false
		}
	}
	return true
}

// String implements sql.Expression.
func (c *argSelectorExpr) String() string {
	args := make([]string, len(c.args))
	for i, e := range c.args {
		args[i] = e.String()
	}
	return fmt.Sprintf("%s(%s)", c.rule.name, strings.Join(args, ","))
}

// Type implements sql.Expression.
func (c *argSelectorExpr) Type() sql.Type { return c.typ }

// IsNullable implements sql.Expression.
func (*argSelectorExpr) IsNullable() bool { return true }

// Children implements sql.Expression.
func (c *argSelectorExpr) Children() []sql.Expression { return c.args }

// WithChildren implements sql.Expression.
func (c *argSelectorExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != len(c.args) {
		return nil, sql.ErrInvalidChildrenNumber.New(c, len(children), len(c.args))
	}
	return c.rule.newExpression(children)
}

// CollationCoercibility implements sql.CollationCoercible.
func (c *argSelectorExpr) CollationCoercibility(ctx *sql.Context) (sql.CollationID, byte) {
	return c.typ.CollationCoercibility(ctx)
}

// commonType returns a type that can represent the values of all expressions.
func commonType(of []sql.Expression) sql.Type {
	common := types.Null
	for _, e := range of {
		t := e.Type()
		if v, ok := t.(sql.SystemVariableType); ok {
			t = v.UnderlyingType()
		}
		switch {
		case types.IsDeferredType(t):
			return t // the type is known when the statement is executed
		case t == types.Null:
		case common == types.Null:
			common = t
		default:
			common = commonTypeOfPair(common, t)
		}
	}
	return common
}

func commonTypeOfPair(a, b sql.Type) sql.Type {
	switch {
	case a.Equals(b):
		return a
	case types.IsNumber(a) && types.IsNumber(b):
		return commonNumericType(a, b)
	case types.IsTime(a) && types.IsTime(b):
		return types.DatetimeMaxPrecision
	case types.IsBinaryType(a) || types.IsBinaryType(b):
		return types.LongBlob
	}
	return types.LongText
}

func commonNumericType(a, b sql.Type) sql.Type {
	if types.IsFloat(a) || types.IsFloat(b) {
		return types.Float64
	}
	switch {
	case types.IsDecimal(a), types.IsDecimal(b), (a == types.Uint64 || b == types.Uint64) && types.IsSigned(a) != types.IsSigned(b):
		// Use the maximum precision. The operands' declared precision is unreliable, because
		// go-mysql-server underestimates it for some products.
		return types.MustCreateDecimalType(types.DecimalTypeMaxPrecision, max(decimalScale(a), decimalScale(b)))
	case types.IsUnsigned(a) && types.IsUnsigned(b):
		return types.Uint64
	}
	return types.Int64
}

func decimalScale(t sql.Type) uint8 {
	if d, ok := t.(sql.DecimalType); ok {
		return d.Scale()
	}
	return 0
}
