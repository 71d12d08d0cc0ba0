package expr

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/types"
)

// rowOperand is a value, a row such as (a, b), or a subquery with any number of columns.
type rowOperand struct {
	List
	subquery *plan.Subquery
}

func newRowOperand(e sql.Expression) rowOperand {
	switch e := e.(type) {
	case expression.Tuple:
		return rowOperand{List: NewList(e...)}
	case *plan.Subquery:
		return rowOperand{List{shapes: resultShapes(e.Query)}, e}
	}
	return rowOperand{List: NewList(e)}
}

// resultShapes returns the shapes of a query's columns. A COLLATE in its select list stays binding.
func resultShapes(query sql.Node) (shapes []shape) {
	if p, ok := query.(*plan.Project); ok {
		for _, e := range p.Projections {
			s := shapeOfType(e.Type())
			if named, ok := e.(Named); ok && s.kind == kindText {
				s.strength = max(s.strength, shapeOf(named.Child).strength)
			}
			shapes = append(shapes, s)
		}
		return shapes
	}
	switch query.(type) {
	case *plan.Limit, *plan.Offset, *plan.Distinct:
		return resultShapes(query.Children()[0])
	}
	for _, c := range query.Schema() {
		shapes = append(shapes, shapeOfType(c.Type))
	}
	return shapes
}

// values evaluates the operand. It returns nil if a subquery has no row, or only one NULL.
func (o rowOperand) values(ctx *sql.Context, row sql.Row) ([]Value, error) {
	if o.subquery == nil {
		return o.eval(ctx, row)
	}
	v, err := o.subquery.Eval(ctx, row)
	if values, ok := v.([]Value); ok || v == nil {
		return values, err
	}
	return []Value{v}, err
}

// rowPair has the two sides of a comparison of rows.
type rowPair struct {
	expression.BinaryExpressionStub
	operator    string
	left, right rowOperand
	// compared has the shape in which each column is compared.
	compared []shape
}

func newRowPair(operator string, left, right sql.Expression) (rowPair, error) {
	p := rowPair{operator: operator, left: newRowOperand(left), right: newRowOperand(right)}
	p.LeftChild, p.RightChild = left, right
	if len(p.left.shapes) != len(p.right.shapes) {
		return p, sql.ErrInvalidOperandColumns.New(len(p.left.shapes), len(p.right.shapes))
	}
	if slices.ContainsFunc(slices.Concat(p.left.sources, p.right.sources), func(e sql.Expression) bool { return types.IsTuple(e.Type()) }) {
		return p, sql.ErrInvalidOperandColumns.New(1, 2)
	}
	for i, s := range p.left.shapes {
		p.compared = append(p.compared, comparedAs(s, p.right.shapes[i]))
	}
	return p, nil
}

// side evaluates one side, and converts it.
func (p *rowPair) side(ctx *sql.Context, o rowOperand, row sql.Row) ([]Value, string, error) {
	values, err := o.values(ctx, row)
	if err != nil || values == nil {
		return nil, "", err
	}
	return p.convert(values, o.shapes)
}

// convert returns values as they are compared, and their key.
func (p *rowPair) convert(values []Value, from []shape) ([]Value, string, error) {
	var key []byte
	converted := make([]Value, len(values))
	for i, to := range p.compared {
		v, err := fromEngine(values[i], from[i])
		if converted[i] = earlyDate(v, from[i], to, false); converted[i] == nil && err == nil {
			converted[i], err = convert(v, from[i], to)
		}
		if converted[i] == nil && v != nil && to.kind == kindTime {
			converted[i] = types.Timespan(math.MaxInt64) // equal to no TIME
		}
		if err != nil || converted[i] == nil && v != nil {
			return nil, "", cmp.Or(err, notATime(v, from[i]))
		}
		key = to.appendKey(key, converted[i])
	}
	return converted, string(key), nil
}

// holds applies the operator to converted rows. The result is true, false or NULL.
func (p *rowPair) holds(a, b []Value) Value {
	var ifEqual Value = p.operator != "<" && p.operator != ">" && p.operator != "!="
	for i, s := range p.compared {
		switch order := s.order(a[i], b[i]); {
		case (a[i] == nil || b[i] == nil) && p.operator != "<=>":
			if ifEqual = nil; p.operator != "=" {
				return nil
			}
		case order < 0:
			return p.operator == "<" || p.operator == "<=" || p.operator == "!="
		case order > 0:
			return p.operator == ">" || p.operator == ">=" || p.operator == "!="
		}
	}
	return ifEqual
}

// Type implements sql.Expression.
func (*rowPair) Type() sql.Type { return types.Boolean }

// IsNullable implements sql.Expression.
func (*rowPair) IsNullable() bool { return true }

// rowComparison compares two rows. It runs a subquery once for all columns.
type rowComparison struct{ rowPair }

// NewComparison returns "left operator right" for single values or for rows.
func NewComparison(operator string, left, right sql.Expression) (sql.Expression, error) {
	if !types.IsTuple(left.Type()) && !types.IsTuple(right.Type()) {
		return New(operator, left, right)
	}
	p, err := newRowPair(operator, left, right)
	return &rowComparison{p}, err
}

// Eval implements sql.Expression.
func (c *rowComparison) Eval(ctx *sql.Context, row sql.Row) (Value, error) {
	left, _, errLeft := c.side(ctx, c.left, row)
	right, _, errRight := c.side(ctx, c.right, row)
	switch {
	case left != nil && right != nil:
		return c.holds(left, right), nil
	case c.operator == "<=>":
		return false, cmp.Or(errLeft, errRight)
	}
	return nil, cmp.Or(errLeft, errRight)
}

// WithChildren implements sql.Expression.
func (c *rowComparison) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	return NewComparison(c.operator, children[0], children[1])
}

// String implements sql.Expression.
func (c *rowComparison) String() string {
	return fmt.Sprintf("%s %s %s", c.LeftChild, c.operator, c.RightChild)
}
