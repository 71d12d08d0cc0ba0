package expr

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// InSubquery is "left IN (SELECT …)". left may be a tuple.
type InSubquery struct {
	expression.BinaryExpressionStub
	left List
	// compared has the shape in which each column is compared.
	compared []shape
	// rows is the result of the subquery. keys has the rows without NULL, and withNull the others.
	rows, withNull [][]Value
	keys           map[string]bool
}

// NewInSubquery returns "args[0] IN args[1]".
func NewInSubquery(args ...sql.Expression) (sql.Expression, error) {
	in := &InSubquery{left: NewList(args[0])}
	in.LeftChild, in.RightChild = args[0], args[1]
	if tuple, ok := args[0].(expression.Tuple); ok {
		in.left = NewList(tuple...)
	}
	columns := in.subquery().Query.Schema()
	if len(columns) != len(in.left.shapes) {
		return nil, sql.ErrInvalidOperandColumns.New(len(in.left.shapes), len(columns))
	}
	for i, c := range columns {
		in.compared = append(in.compared, comparedAs(in.left.shapes[i], shapeOfType(c.Type)))
	}
	return in, nil
}

func (in *InSubquery) subquery() *plan.Subquery { return in.RightChild.(*plan.Subquery) }

// Eval implements sql.Expression.
func (in *InSubquery) Eval(ctx *sql.Context, row sql.Row) (Value, error) {
	if in.keys == nil || !in.subquery().CanCacheResults() {
		if err := in.load(ctx, row); err != nil {
			return nil, err
		}
	}
	left, err := in.left.eval(ctx, row)
	if err != nil {
		return nil, err
	}
	left, key, err := in.convert(left, in.left.shapes)
	if err != nil || in.keys[key] {
		return true, err
	}
	candidates := in.withNull
	if slices.Contains(left, nil) {
		candidates = in.rows
	}
	if slices.ContainsFunc(candidates, func(right []Value) bool { return in.mayEqual(left, right) }) {
		return nil, nil
	}
	return false, nil
}

func (in *InSubquery) load(ctx *sql.Context, row sql.Row) error {
	results, err := in.subquery().EvalMultiple(ctx, row)
	if err != nil {
		return err
	}
	var shapes []shape
	for _, c := range in.subquery().Query.Schema() {
		shapes = append(shapes, shapeOfType(c.Type))
	}
	in.rows, in.withNull, in.keys = nil, nil, map[string]bool{}
	for _, result := range results {
		values, isTuple := result.([]Value)
		if !isTuple {
			values = []Value{result}
		}
		values, key, err := in.convert(values, shapes)
		if err != nil {
			return err
		}
		if in.rows = append(in.rows, values); slices.Contains(values, nil) {
			in.withNull = append(in.withNull, values)
		} else {
			in.keys[key] = true
		}
	}
	return nil
}

// convert returns values as they are compared, and their key.
func (in *InSubquery) convert(values []Value, from []shape) ([]Value, string, error) {
	var key []byte
	converted := make([]Value, len(values))
	for i, to := range in.compared {
		v, err := fromEngine(values[i], from[i])
		if err == nil {
			converted[i], err = convert(v, from[i], to)
		}
		if err != nil || converted[i] == nil && v != nil {
			return nil, "", cmp.Or(err, notATime(v, from[i]))
		}
		key = to.appendKey(key, converted[i])
	}
	return converted, string(key), nil
}

func (in *InSubquery) mayEqual(a, b []Value) bool {
	for i, s := range in.compared {
		if a[i] != nil && b[i] != nil && s.order(a[i], b[i]) != 0 {
			return false
		}
	}
	return true
}

// Type implements sql.Expression.
func (*InSubquery) Type() sql.Type { return types.Boolean }

// WithChildren implements sql.Expression.
func (*InSubquery) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return NewInSubquery(children...)
}

// String implements sql.Expression.
func (in *InSubquery) String() string { return fmt.Sprintf("%s IN %s", in.LeftChild, in.RightChild) }
