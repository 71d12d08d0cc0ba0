package syntax

import (
	"fmt"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// injection builds an expression when the engine has built its operands.
type injection struct {
	label    string
	build    func(...sql.Expression) (sql.Expression, error)
	operands ast.Exprs
}

// inject takes translated operands. Injections with equal labels must build equal expressions.
func inject(label string, build func(...sql.Expression) (sql.Expression, error), operands ...ast.Expr) ast.Expr {
	return ast.InjectedExpr{Expression: &injection{label, build, operands}, Children: operands}
}

// WithResolvedChildren implements ast.Injectable.
func (i *injection) WithResolvedChildren(children []any) (any, error) {
	operands := make([]sql.Expression, len(children))
	for j, child := range children {
		operands[j] = child.(sql.Expression)
	}
	return i.build(operands...)
}

// String takes linear time, also for a long chain of operators.
func (i *injection) String() string {
	text := ast.NewTrackedBuffer(func(text *ast.TrackedBuffer, n ast.SQLNode) {
		e, _ := n.(ast.InjectedExpr)
		if inner, ok := e.Expression.(*injection); ok {
			text.Myprintf("%s(%v)", inner.label, inner.operands)
		} else {
			n.Format(text)
		}
	})
	text.Myprintf("%v", ast.InjectedExpr{Expression: i})
	return text.String()
}

func call(name string, args ...ast.Expr) ast.Expr {
	return inject(name, func(args ...sql.Expression) (sql.Expression, error) { return expr.New(name, args...) }, args...)
}

func wrap(label string, e ast.Expr, build func(sql.Expression) (sql.Expression, error)) ast.Expr {
	return inject(label, func(args ...sql.Expression) (sql.Expression, error) { return build(args[0]) }, e)
}

func cast(e ast.Expr, typeName string, length, scale int) ast.Expr {
	return wrap(fmt.Sprint(typeName, length, scale), e, func(e sql.Expression) (sql.Expression, error) {
		return expr.Cast(e, typeName, length, scale)
	})
}

func failing(err error) ast.Expr {
	return inject("error", func(...sql.Expression) (sql.Expression, error) { return nil, err })
}

// keyword passes a word such as a unit as an argument.
func keyword(word string) ast.Expr { return ast.NewStrVal([]byte(strings.ToLower(word))) }
