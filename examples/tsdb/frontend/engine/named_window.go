package engine

import (
	"fmt"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// inlineNamedWindows replaces references to named windows with their definitions, because
// go-mysql-server ignores the ORDER BY of a named window.
func inlineNamedWindows(stmt ast.SQLNode) error {
	return ast.Walk(func(node ast.SQLNode) (bool, error) {
		if s, ok := node.(*ast.Select); ok && s != nil {
			return true, inlineSelectWindows(s)
		}
		return true, nil
	}, stmt)
}

func inlineSelectWindows(s *ast.Select) error {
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

// resolveWindow merges w with the named window that it references. An invalid reference (a cycle,
// or conflicting clauses) is left unresolved for go-mysql-server to reject. maxDepth bounds the
// recursion.
func resolveWindow(w *ast.WindowDef, named map[string]*ast.WindowDef, maxDepth int) *ast.WindowDef {
	of := named[w.NameRef.Lowered()]
	if of == nil || maxDepth == 0 {
		return w
	}
	of = resolveWindow(of, named, maxDepth-1)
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
