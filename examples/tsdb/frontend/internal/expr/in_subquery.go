package expr

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/budget"
)

// InSubquery is "left operator ANY (SELECT …)". IN has the operator "=", and left may be a row.
type InSubquery struct {
	rowPair
	// rows is the result of the subquery. keys has the rows without NULL.
	rows [][]Value
	keys map[string]bool
	// candidates are the rows that decide if keys doesn't: those with NULL, and the extremes.
	candidates [][]Value
}

// NewInSubquery returns "args[0] IN args[1]".
func NewInSubquery(args ...sql.Expression) (sql.Expression, error) {
	return NewAny("=", args[0], args[1])
}

// NewAny returns "left operator ANY subquery".
func NewAny(operator string, left, subquery sql.Expression) (sql.Expression, error) {
	p, err := newRowPair(operator, left, subquery)
	if operator != "=" && len(p.compared) > 1 {
		return nil, sql.ErrInvalidOperandColumns.New(1, len(p.compared))
	}
	return &InSubquery{rowPair: p}, err
}

// IsEquality reports whether the operator is "=".
func (in *InSubquery) IsEquality() bool { return in.operator == "=" }

// Eval implements sql.Expression.
func (in *InSubquery) Eval(ctx *sql.Context, row sql.Row) (Value, error) {
	if in.keys == nil || !in.right.subquery.CanCacheResults() {
		if err := in.load(ctx, row); err != nil {
			return nil, err
		}
	}
	left, key, err := in.side(ctx, in.left, row)
	if err != nil || in.operator == "=" && in.keys[key] {
		return true, err
	}
	if left == nil {
		left = make([]Value, len(in.compared))
	}
	candidates := in.candidates
	if slices.Contains(left, nil) {
		candidates = in.rows
	}
	for _, right := range candidates {
		if result := in.holds(left, right); result != Value(false) {
			return result, nil
		}
	}
	return false, nil
}

func (in *InSubquery) load(ctx *sql.Context, row sql.Row) error {
	results, err := in.right.subquery.EvalMultiple(ctx, row)
	if err != nil {
		return err
	}
	var withNull [][]Value
	in.rows, in.candidates, in.keys = nil, nil, map[string]bool{}
	for _, result := range results {
		values, isTuple := result.([]Value)
		if !isTuple {
			values = []Value{result}
		}
		values, key, err := in.convert(values, in.right.shapes)
		if err = cmp.Or(err, budget.Use(ctx, budget.RowSize(values))); err != nil {
			return err
		}
		if slices.Contains(values, nil) {
			withNull = append(withNull, values)
		} else {
			in.rows, in.keys[key] = append(in.rows, values), true
		}
	}
	if in.operator != "=" && len(in.rows) > 0 {
		order := func(a, b []Value) int { return in.compared[0].order(a[0], b[0]) }
		in.candidates = [][]Value{slices.MinFunc(in.rows, order), slices.MaxFunc(in.rows, order)}
	}
	in.rows, in.candidates = append(in.rows, withNull...), append(in.candidates, withNull...)
	return nil
}

// WithChildren implements sql.Expression.
func (in *InSubquery) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return NewAny(in.operator, children[0], children[1])
}

// String implements sql.Expression.
func (in *InSubquery) String() string {
	if in.operator == "=" {
		return fmt.Sprintf("%s IN %s", in.LeftChild, in.RightChild)
	}
	return fmt.Sprintf("%s %s ANY %s", in.LeftChild, in.operator, in.RightChild)
}
