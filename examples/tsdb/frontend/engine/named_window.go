package engine

import (
	"fmt"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// inlineNamedWindows replaces the names of windows by their definitions. For a function OVER w, the
// engine would ignore the order of w and use the whole partition.
func inlineNamedWindows(stmt ast.SQLNode) error {
	return ast.Walk(func(node ast.SQLNode) (bool, error) {
		if s, ok := node.(*ast.Select); ok && s != nil {
			return true, useWindows(s)
		}
		return true, nil
	}, stmt)
}

func useWindows(s *ast.Select) error {
	named := map[string]*ast.WindowDef{}
	for _, w := range s.Window {
		named[w.Name.Lowered()] = w
	}
	return ast.Walk(func(node ast.SQLNode) (bool, error) {
		switch node := node.(type) {
		case *ast.Subquery:
			return false, nil // a subquery has its own windows
		case *ast.FuncExpr:
			if node == nil || node.Over == nil {
				return true, nil
			}
			if name := node.Over.NameRef; !name.IsEmpty() && named[name.Lowered()] == nil {
				return false, fmt.Errorf("window name '%s' is not defined", name)
			}
			node.Over = (*ast.Over)(resolveWindow((*ast.WindowDef)(node.Over), named, len(named)))
		}
		return true, nil
	}, s.SelectExprs, s.OrderBy)
}

// resolveWindow merges a window with the named window that it refers to. It returns w unchanged if
// the engine must refuse it. That is the case if names refer to each other in a circle, or if both
// windows have an order. steps limits the length of the chain of names.
func resolveWindow(w *ast.WindowDef, named map[string]*ast.WindowDef, steps int) *ast.WindowDef {
	of := named[w.NameRef.Lowered()]
	if of == nil || steps == 0 {
		return w
	}
	of = resolveWindow(of, named, steps-1)
	if !of.NameRef.IsEmpty() || len(w.PartitionBy) > 0 || len(w.OrderBy) > 0 && len(of.OrderBy) > 0 {
		return w
	}
	resolved := *w
	resolved.NameRef, resolved.PartitionBy = ast.ColIdent{}, of.PartitionBy
	if len(w.OrderBy) == 0 {
		resolved.OrderBy = of.OrderBy
	}
	if w.Frame == nil {
		resolved.Frame = of.Frame
	}
	return &resolved
}
