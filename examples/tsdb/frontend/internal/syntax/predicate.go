package syntax

import (
	"fmt"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

func not(e ast.Expr) ast.Expr { return &ast.NotExpr{Expr: e} }

func (t translator) condition(e ast.Expr) ast.Expr {
	return wrap("condition", t.expr(e), expr.AsCondition)
}

// predicate translates a logical operator or a comparison. It returns nil for other expressions.
func (t translator) predicate(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.AndExpr:
		return &ast.AndExpr{Left: t.condition(e.Left), Right: t.condition(e.Right)}
	case *ast.OrExpr:
		return t.anyOf(mergeEqualities(appendAlternatives(nil, e)))
	case *ast.XorExpr:
		return t.call("xor", e.Left, e.Right)
	case *ast.NotExpr:
		if inner, ok := e.Expr.(*ast.NotExpr); ok && is[*ast.NotExpr](inner.Expr) {
			return t.predicate(inner.Expr) // the engine needs quadratic time for a chain
		}
		return not(t.condition(e.Expr))
	case *ast.ExistsExpr:
		return &ast.ExistsExpr{Subquery: t.subquery(e.Subquery)}
	case *ast.IsExpr:
		return t.compare(e.Operator, e.Expr)
	case *ast.RangeCond:
		return t.compare(e.Operator, e.Left, e.From, e.To)
	case *ast.ComparisonExpr:
		if quantified := t.quantified(e); quantified != nil {
			return quantified
		}
		if e.Escape != nil {
			return t.compare(e.Operator, e.Left, e.Right, e.Escape)
		}
		return t.compare(e.Operator, e.Left, e.Right)
	}
	return nil
}

// opposites has the negation of each comparison.
var opposites = map[string]string{"=": "!=", "!=": "=", "<": ">=", ">=": "<", ">": "<=", "<=": ">"}

// quantified translates a comparison with ANY, SOME or ALL, as MakeParsable writes it. It returns
// nil for other comparisons.
func (t translator) quantified(e *ast.ComparisonExpr) ast.Expr {
	right, ok := e.Right.(*ast.BinaryExpr)
	if !ok || !is[*ast.ColName](right.Left) || !is[*ast.Subquery](withoutParentheses(right.Right)) || opposites[e.Operator] == "" {
		return nil
	}
	switch right.Left.(*ast.ColName).Name.Lowered() {
	case "any ", "some ":
		return t.pair("any", expr.NewAny, e.Operator, e.Left, right.Right)
	case "all ":
		return not(t.pair("any", expr.NewAny, opposites[e.Operator], e.Left, right.Right))
	}
	return nil
}

type pairBuilder func(operator string, left, right sql.Expression) (sql.Expression, error)

func (t translator) pair(label string, build pairBuilder, operator string, sides ...ast.Expr) ast.Expr {
	return inject(label+operator, func(args ...sql.Expression) (sql.Expression, error) { return build(operator, args[0], args[1]) }, t.exprs(sides...)...)
}

func (t translator) compare(operator string, args ...ast.Expr) ast.Expr {
	if positive := strings.TrimPrefix(strings.Replace(operator, "not ", "", 1), "!"); positive != operator {
		return not(t.compare(positive, args...))
	}
	row, isRow := withoutParentheses(args[0]).(ast.ValTuple)
	list, isList := withoutParentheses(args[len(args)-1]).(ast.ValTuple)
	switch {
	case operator == ast.IsNullStr:
		operator = "isnull"
	case operator == ast.RegexpStr:
		operator = "regexp_like"
	case operator == ast.LikeStr:
		args = append(args, keyword(`\`))[:3]
	case operator == ast.InStr:
		return t.in(args[0], args[1])
	case isRow && operator == ast.BetweenStr:
		return &ast.AndExpr{Left: t.compare(">=", row, args[1]), Right: t.compare("<=", row, args[2])}
	case isRow && isList && len(args) == 2 && len(row) == len(list):
		return t.compareRows(operator, row, list)
	case opposites[operator] != "" || operator == ast.NullSafeEqualStr:
		return t.pair("", expr.NewComparison, operator, args...)
	}
	return t.call(operator, args...)
}

func (t translator) in(left, right ast.Expr) ast.Expr {
	list, isList := right.(ast.ValTuple)
	if !isList {
		return inject("in", expr.NewInSubquery, t.exprs(left, right)...)
	}
	columns, isRow := withoutParentheses(left).(ast.ValTuple)
	if !isRow && !slices.ContainsFunc(list, is[ast.ValTuple]) && (!is[*ast.Subquery](left) || !is[*ast.Subquery](list[0])) {
		return t.call("in", append(ast.Exprs{left}, list...)...)
	}
	isFlatRow := func(e ast.Expr) bool {
		row, ok := e.(ast.ValTuple)
		return ok && len(row) == len(columns) && !slices.ContainsFunc(row, mayHaveColumns)
	}
	if isFlatRow(columns) && len(columns) <= maxRowColumns && !slices.ContainsFunc(list, func(e ast.Expr) bool { return !isFlatRow(e) }) {
		return t.inRows(columns, list)
	}
	var alternatives ast.Exprs
	for _, e := range list {
		alternatives = append(alternatives, &ast.ComparisonExpr{Left: left, Operator: "=", Right: e})
	}
	return t.anyOf(alternatives)
}

// mayHaveColumns reports whether e is a row or a subquery.
func mayHaveColumns(e ast.Expr) bool {
	e = withoutParentheses(e)
	return is[ast.ValTuple](e) || is[*ast.Subquery](e)
}

// inRows translates "columns IN rows". It adds a list for each column, which datanodes can apply.
func (t translator) inRows(columns, rows ast.ValTuple) ast.Expr {
	args, lists := slices.Clone(columns), make([]ast.ValTuple, len(columns))
	for _, row := range rows {
		for i, e := range row.(ast.ValTuple) {
			args, lists[i] = append(args, e), append(lists[i], e)
		}
	}
	all := inject(fmt.Sprint("in rows", len(columns)), func(args ...sql.Expression) (sql.Expression, error) {
		return expr.NewInRows(len(columns), args...)
	}, t.exprs(args...)...)
	all = wrap("condition", all, expr.AsCondition)
	for i, column := range slices.Backward(columns) {
		if is[*ast.ColName](column) {
			all = &ast.AndExpr{Left: t.in(column, lists[i]), Right: all}
		}
	}
	return all
}

// maxRowColumns bounds the depth of a comparison of rows. A table of MySQL has no more columns.
const maxRowColumns = 4096

func (t translator) compareRows(operator string, a, b ast.ValTuple) ast.Expr {
	if len(a) > maxRowColumns || !t.plan.fits() {
		return failing(expr.Refuse("a comparison of rows with more than 4,096 columns", "compare fewer columns"))
	}
	if len(a) == 1 {
		return t.compare(operator, a[0], b[0])
	}
	rest := t.compareRows(operator, a[1:], b[1:])
	if operator == "=" || operator == "<=>" {
		return &ast.AndExpr{Left: t.compare(operator, a[0], b[0]), Right: rest}
	}
	return &ast.OrExpr{Left: t.compare(operator[:1], a[0], b[0]), Right: &ast.AndExpr{Left: t.compare("=", a[0], b[0]), Right: rest}}
}

// anyOf makes a balanced tree, because generated queries can have thousands of alternatives.
func (t translator) anyOf(alternatives ast.Exprs) ast.Expr {
	if half := len(alternatives) / 2; half > 0 {
		return &ast.OrExpr{Left: t.anyOf(alternatives[:half]), Right: t.anyOf(alternatives[half:])}
	}
	return t.condition(alternatives[0])
}

func appendAlternatives(list ast.Exprs, e ast.Expr) ast.Exprs {
	e = withoutParentheses(e)
	if or, ok := e.(*ast.OrExpr); ok {
		return appendAlternatives(appendAlternatives(list, or.Left), or.Right)
	}
	return append(list, e)
}

// mergeEqualities turns the alternatives "column = literal" into one IN for each column.
func mergeEqualities(alternatives ast.Exprs) (merged ast.Exprs) {
	lists := map[string]*ast.ComparisonExpr{}
	for _, e := range alternatives {
		c, ok := e.(*ast.ComparisonExpr)
		if !ok || c.Operator != "=" || !is[*ast.ColName](c.Left) || !is[*ast.SQLVal](c.Right) {
			merged = append(merged, e)
			continue
		}
		name := ast.String(c.Left)
		if lists[name] == nil {
			lists[name] = &ast.ComparisonExpr{Left: c.Left, Operator: ast.InStr, Right: ast.ValTuple{}}
			merged = append(merged, lists[name])
		}
		lists[name].Right = append(lists[name].Right.(ast.ValTuple), c.Right)
	}
	return merged
}
