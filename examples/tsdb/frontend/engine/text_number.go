package engine

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/shopspring/decimal"
)

// castTextToNumber returns an expression for the numeric prefix of the string e. This is how MySQL
// compares a string with a number.
func castTextToNumber(e sql.Expression) sql.Expression {
	if l, ok := e.(*expression.Literal); ok {
		if text, ok := l.Value().(string); ok {
			return numberLiteral(text)
		}
	}
	return &textToNumberExpr{expression.UnaryExpression{Child: e}}
}

// numberLiteral parses text as a numeric literal. It prefers integer types, because a DOUBLE can't
// represent large integers exactly.
func numberLiteral(text string) sql.Expression {
	text = strings.TrimSpace(text)
	if i, err := strconv.ParseInt(text, 10, 64); err == nil {
		return expression.NewLiteral(i, types.Int64)
	}
	if u, err := strconv.ParseUint(text, 10, 64); err == nil {
		return expression.NewLiteral(u, types.Uint64)
	}
	return expression.NewLiteral(leadingNumber(text), types.Float64)
}

var numberPrefix = regexp.MustCompile(`^\s*[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?`)

// leadingNumber parses the numeric prefix of text. It returns 0 if there is none.
func leadingNumber(text string) float64 {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil || !isFinite(f) { // ParseFloat also accepts "inf" and "nan"
		// Ignore the error, because a string without a numeric prefix must yield 0.
		f, _ = strconv.ParseFloat(strings.TrimSpace(numberPrefix.FindString(text)), 64)
	}
	return f
}

// rewriteTextToIntegerCast makes string-to-integer casts use the leading digits, so that
// CAST('1.9x' AS SIGNED) is 1. go-mysql-server would round or return 0.
func rewriteTextToIntegerCast(e sql.Expression) (sql.Expression, error) {
	cast, ok := e.(*expression.Convert)
	if !ok || !types.IsInteger(cast.Type()) || !types.IsTextOnly(cast.Child.Type()) {
		return nil, nil
	}
	return cast.WithChildren(&textToIntegerExpr{expression.UnaryExpression{Child: cast.Child}})
}

var integerPrefix = regexp.MustCompile(`^\s*([+-]?\d+)`)

// textToIntegerExpr is an expression that parses the integer prefix of a string.
type textToIntegerExpr struct{ expression.UnaryExpression }

// String implements sql.Expression.
func (n *textToIntegerExpr) String() string { return n.Child.String() }

// Type implements sql.Expression. It returns a numeric type, so that rewriteTextToIntegerCast
// doesn't rewrite the same cast twice.
func (*textToIntegerExpr) Type() sql.Type { return types.InternalDecimalType }

// WithChildren implements sql.Expression.
func (n *textToIntegerExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(n, len(children), 1)
	}
	return &textToIntegerExpr{expression.UnaryExpression{Child: children[0]}}, nil
}

// Eval implements sql.Expression.
func (n *textToIntegerExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	text, err := evalAsText(ctx, n.Child, row)
	if text == nil || err != nil {
		return nil, err
	}
	digits := integerPrefix.FindStringSubmatch(*text)
	if digits == nil {
		return int64(0), nil
	}
	return decimal.NewFromString(digits[1])
}

// textToNumberExpr is an expression that parses the numeric prefix of a string as a DOUBLE.
type textToNumberExpr struct{ expression.UnaryExpression }

// String implements sql.Expression.
func (n *textToNumberExpr) String() string { return n.Child.String() }

// Type implements sql.Expression.
func (*textToNumberExpr) Type() sql.Type { return types.Float64 }

// WithChildren implements sql.Expression.
func (n *textToNumberExpr) WithChildren(children ...sql.Expression) (sql.Expression, error) {
	if len(children) != 1 {
		return nil, sql.ErrInvalidChildrenNumber.New(n, len(children), 1)
	}
	return &textToNumberExpr{expression.UnaryExpression{Child: children[0]}}, nil
}

// Eval implements sql.Expression.
func (n *textToNumberExpr) Eval(ctx *sql.Context, row sql.Row) (any, error) {
	text, err := evalAsText(ctx, n.Child, row)
	if text == nil || err != nil {
		return nil, err
	}
	return leadingNumber(*text), nil
}

// evalAsText returns the value of an expression as text, or nil for NULL.
func evalAsText(ctx *sql.Context, e sql.Expression, row sql.Row) (*string, error) {
	v, err := e.Eval(ctx, row)
	if err != nil || v == nil {
		return nil, err
	}
	text, _, err := types.LongText.Convert(ctx, v)
	if err != nil {
		return nil, err
	}
	s, _, err := sql.Unwrap[string](ctx, text)
	return &s, err
}
