package syntax

import (
	"cmp"
	"strconv"
	"strings"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// function translates a call, also one with a syntax of its own. It refuses other expressions.
func (t translator) function(e ast.Expr) ast.Expr {
	switch e := e.(type) {
	case *ast.FuncExpr:
		if expr.IsAggregate(e.Name.Lowered()) {
			return t.aggregate(e)
		}
		if e.Over == nil && !e.Distinct {
			return t.scalar(e.Name.Lowered(), arguments(e.Exprs))
		}
	case *ast.ValuesFuncExpr: // it has a value only in ON DUPLICATE KEY UPDATE
		return t.call("nullif", e.Name, e.Name)
	case *ast.GroupConcatExpr:
		return t.groupConcat(e)
	case *ast.ConvertExpr:
		if e.Type.Charset != "" {
			return inCharset(t.expr(e.Expr), e.Type.Charset, size(e.Type.Length))
		}
		return cast(t.expr(e.Expr), strings.ToLower(e.Type.Type), size(e.Type.Length), max(0, size(e.Type.Scale)))
	case *ast.ConvertUsingExpr:
		return inCharset(t.expr(e.Expr), e.Type, -1)
	case *ast.CharExpr:
		return inCharset(t.call("char", arguments(e.Exprs)...), cmp.Or(e.Type, "binary"), -1)
	case *ast.SubstrExpr:
		if e.Name != nil {
			return t.call("substring", e.Name, e.From, e.To)
		}
		return t.call("substring", e.StrVal, e.From, e.To)
	case *ast.TrimExpr:
		return t.call(map[string]string{ast.Both: "trim both", ast.Leading: "trim leading", ast.Trailing: "trim trailing"}[e.Dir], e.Str, e.Pattern)
	case *ast.ExtractFuncExpr:
		return t.call("extract", e.Expr, keyword(e.Unit))
	case *ast.TimestampFuncExpr:
		if e.Name == "timestampadd" {
			return t.shift(e.Expr2, "+", &ast.IntervalExpr{Expr: e.Expr1, Unit: e.Unit})
		}
		return t.call(e.Name, e.Expr1, e.Expr2, keyword(e.Unit))
	}
	return failing(expr.Refuse(ast.String(e)+" in this place", "use OVER and DISTINCT only with aggregates, INTERVAL only with + and -, and LIKE for MATCH"))
}

// size returns the length or the scale of a type, or -1.
func size(v *ast.SQLVal) int {
	if v == nil {
		return -1
	}
	n, _ := strconv.Atoi(string(v.Val)) // the greatest int after an overflow
	return n
}

func arguments(items ast.SelectExprs) ast.Exprs {
	args := make(ast.Exprs, len(items))
	for i, item := range items {
		args[i] = &ast.ColName{Name: ast.NewColIdent("*")} // an unknown column
		if item, ok := item.(*ast.AliasedExpr); ok {
			args[i] = item.Expr
		}
	}
	return args
}

var shiftOperators = map[string]string{"date_add": "+", "adddate": "+", "date_sub": "-", "subdate": "-"}

func (t translator) scalar(name string, args ast.Exprs) ast.Expr {
	switch {
	case name == "mod":
		name = "%"
	case name == "from_unixtime" && len(args) == 2:
		return call("date_format", t.call(name, args[0]), t.expr(args[1]))
	case shiftOperators[name] != "" && len(args) == 2:
		interval, ok := args[1].(*ast.IntervalExpr)
		if !ok {
			interval = &ast.IntervalExpr{Expr: args[1], Unit: "day"}
		}
		return t.shift(args[0], shiftOperators[name], interval)
	case name == "name_const" && len(args) == 2:
		return t.expr(args[1])
	case name == "json_value" && len(args) == 3 && is[*ast.SQLVal](args[2]): // the engine's form of RETURNING
		typeName := strings.ToLower(string(args[2].(*ast.SQLVal).Val))
		if typeName == "json" {
			name = "json_extract"
		}
		return cast(t.call(name, args[:2]...), typeName, -1, 0)
	case name == "rand" && len(args) == 1: // RAND() keeps the engine from caching the result
		return call(name, t.expr(args[0]), t.scalar(name, nil))
	case expr.IsLeftToEngine(name):
		f := &ast.FuncExpr{Name: ast.NewColIdent(name)}
		for _, arg := range args {
			f.Exprs = append(f.Exprs, &ast.AliasedExpr{Expr: t.expr(arg)})
		}
		return f
	}
	return t.call(name, args...)
}
