package syntax

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/dolthub/vitess/go/mysql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

const erNoSuchWindow = 3579

func (t translator) aggregate(e *ast.FuncExpr) ast.Expr {
	spec := expr.Spec{Name: e.Name.Lowered(), Distinct: e.Distinct, Arguments: len(e.Exprs)}
	operands := arguments(e.Exprs)
	if spec.Name == "count" && ast.String(e.Exprs) == "*" {
		operands[0] = ast.NewIntVal([]byte("1"))
	}
	if e.Over == nil {
		return t.withOperands(spec, operands, nil)
	}
	w, err := t.resolveWindow(ast.WindowDef(*e.Over), len(t.windows))
	if err != nil {
		return failing(err)
	}
	frame, offsets, err := frameOf(w)
	if err != nil {
		return failing(err)
	}
	spec.PartitionKeys, spec.Frame = len(w.PartitionBy), &frame
	return t.withOperands(spec, append(operands, w.PartitionBy...), w.OrderBy, offsets[:]...)
}

func (t translator) groupConcat(e *ast.GroupConcatExpr) ast.Expr {
	spec := expr.Spec{Name: "group_concat", Distinct: e.Distinct != "", Arguments: len(e.Exprs), Separator: e.Separator.SeparatorString}
	if e.Separator.DefaultSeparator {
		spec.Separator = ","
	}
	args := arguments(e.Exprs)
	for _, key := range e.OrderBy {
		if v, ok := key.Expr.(*ast.SQLVal); ok && v.Type == ast.IntVal && size(v) >= 1 && size(v) <= len(args) {
			key.Expr = args[size(v)-1]
		}
	}
	return t.withOperands(spec, args, e.OrderBy)
}

func (t translator) withOperands(spec expr.Spec, operands ast.Exprs, order ast.OrderBy, offsets ...ast.Expr) ast.Expr {
	for _, key := range order {
		operands, spec.Descending = append(operands, key.Expr), append(spec.Descending, key.Direction == ast.DescScr)
	}
	t.inAggregate = true
	label, _ := json.Marshal(spec) // it has only strings, numbers and booleans
	return inject(string(label), spec.New, t.exprs(append(operands, offsets...)...)...)
}

// resolveWindow merges w with the named windows that it refers to. A cycle exceeds maxDepth.
func (t translator) resolveWindow(w ast.WindowDef, maxDepth int) (ast.WindowDef, error) {
	if w.NameRef.IsEmpty() {
		return w, nil
	}
	i := slices.IndexFunc(t.windows, func(named *ast.WindowDef) bool { return named.Name.Equal(w.NameRef) })
	if i < 0 || maxDepth == 0 {
		return w, mysql.NewSQLError(erNoSuchWindow, "HY000", "window name '%s' is not defined", w.NameRef)
	}
	base, err := t.resolveWindow(*t.windows[i], maxDepth-1)
	if w.PartitionBy != nil && base.PartitionBy != nil || w.OrderBy != nil && base.OrderBy != nil {
		return w, expr.Refuse("changing the keys of the window "+w.NameRef.String(), "define another window")
	}
	base.PartitionBy = slices.Concat(base.PartitionBy, w.PartitionBy)
	base.OrderBy, base.Frame = slices.Concat(base.OrderBy, w.OrderBy), cmp.Or(w.Frame, base.Frame)
	return base, err
}

func frameOf(w ast.WindowDef) (frame expr.Frame, offsets [2]ast.Expr, err error) {
	frame = expr.Frame{IsRange: true, Bounds: [2]ast.BoundType{ast.UnboundedPreceding, ast.CurrentRow}}
	if w.Frame == nil {
		return frame, offsets, nil
	}
	frame.IsRange = w.Frame.Unit == ast.RangeUnit
	for side, bound := range []*ast.FrameBound{w.Frame.Extent.Start, w.Frame.Extent.End} {
		if bound == nil {
			continue
		}
		if frame.Bounds[side], offsets[side] = bound.Type, bound.Expr; !frame.IsRange || bound.Expr == nil {
			continue
		}
		if len(w.OrderBy) != 1 {
			return frame, offsets, expr.Refuse("RANGE with an offset and not exactly one sort key", "use ROWS")
		}
		limit := &ast.BinaryExpr{Left: w.OrderBy[0].Expr, Operator: "-", Right: bound.Expr}
		if (bound.Type == ast.ExprPreceding) == (w.OrderBy[0].Direction == ast.DescScr) {
			limit.Operator = "+"
		}
		offsets[side] = limit
	}
	return frame, offsets, nil
}
