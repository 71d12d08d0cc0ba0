package syntax

import (
	"fmt"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

func withoutParentheses(e ast.Expr) ast.Expr {
	if p, ok := e.(*ast.ParenExpr); ok {
		return withoutParentheses(p.Expr)
	}
	return e
}

func (t translator) exprs(list ...ast.Expr) ast.Exprs {
	translated := make(ast.Exprs, len(list))
	for i, e := range list {
		translated[i] = t.expr(e)
	}
	return translated
}

func (t translator) call(name string, args ...ast.Expr) ast.Expr {
	return call(name, t.exprs(args...)...)
}

func (t translator) expr(e ast.Expr) ast.Expr {
	if !t.plan.fits() {
		return &ast.NullVal{}
	}
	switch e := e.(type) {
	case nil:
		return &ast.NullVal{}
	case *ast.SQLVal, *ast.NullVal, ast.BoolVal:
		return e
	case *ast.ColName:
		if t.alias != nil && e.Qualifier.IsEmpty() {
			if selected := t.alias(e, t.inAggregate); selected != nil {
				return selected
			}
		}
		return e
	case *ast.ParenExpr:
		return t.expr(e.Expr)
	case ast.ValTuple:
		return ast.ValTuple(t.exprs(e...))
	case *ast.Subquery:
		return t.subquery(e)
	case *ast.UnaryExpr:
		return t.unary(e)
	case *ast.BinaryExpr:
		return t.binary(e)
	case *ast.CaseExpr:
		return t.choice(e)
	case *ast.CollateExpr:
		return &ast.CollateExpr{Expr: t.expr(e.Expr), Collation: e.Collation}
	}
	if translated := t.predicate(e); translated != nil {
		return translated
	}
	return t.function(e)
}

func (t translator) unary(e *ast.UnaryExpr) ast.Expr {
	switch operator := strings.ToLower(strings.TrimSpace(e.Operator)); operator {
	case "+":
		return t.expr(e.Expr)
	case "-", "~":
		return t.call("unary "+operator, e.Expr)
	case "!":
		return not(t.condition(e.Expr))
	default: // BINARY, or a character set such as _utf8mb4
		if collated, ok := e.Expr.(*ast.CollateExpr); ok && operator[0] == '_' {
			return &ast.CollateExpr{Expr: t.unary(&ast.UnaryExpr{Operator: operator, Expr: collated.Expr}), Collation: collated.Collation}
		}
		return inCharset(cast(t.expr(e.Expr), "binary", -1, 0), strings.TrimPrefix(operator, "_"), -1)
	}
}

func inCharset(e ast.Expr, charset string, length int) ast.Expr {
	if charset = strings.ToLower(charset); charset == "binary" {
		return cast(e, "binary", length, 0)
	}
	return wrap(fmt.Sprint(charset, " ", length), e, func(e sql.Expression) (sql.Expression, error) { return expr.InCharset(e, charset, length) })
}

func (t translator) binary(e *ast.BinaryExpr) ast.Expr {
	operator := strings.ToLower(e.Operator)
	if interval, ok := e.Left.(*ast.IntervalExpr); ok && operator == "+" {
		return t.shift(e.Right, operator, interval)
	}
	if interval, ok := e.Right.(*ast.IntervalExpr); ok && (operator == "+" || operator == "-") {
		return t.shift(e.Left, operator, interval)
	}
	switch operator {
	case ast.JSONExtractOp:
		return t.call("json_extract", e.Left, e.Right)
	case ast.JSONUnquoteExtractOp:
		return call("json_unquote", t.call("json_extract", e.Left, e.Right))
	}
	return t.call(operator, e.Left, e.Right)
}

func (t translator) shift(from ast.Expr, operator string, by *ast.IntervalExpr) ast.Expr {
	return t.call(map[string]string{"+": "date_add", "-": "date_sub"}[operator], from, by.Expr, keyword(by.Unit))
}

func (t translator) choice(e *ast.CaseExpr) ast.Expr {
	name, args := "case when", ast.Exprs{}
	if e.Expr != nil {
		name, args = "case", ast.Exprs{e.Expr}
	}
	for _, when := range e.Whens {
		args = append(args, when.Cond, when.Val)
	}
	return t.call(name, append(args, e.Else)...)
}

func is[T ast.Expr](e ast.Expr) bool {
	_, ok := e.(T)
	return ok
}
