package syntax

import (
	"fmt"
	"strings"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// allColumns returns a select list for the derived table of a set operation. It numbers the columns
// of the table, because their names may repeat.
func allColumns(table *ast.Subquery, s ast.SelectStatement) (items ast.SelectExprs) {
	switch s := s.(type) {
	case *ast.SetOp:
		return allColumns(table, s.Left)
	case *ast.ParenSelect:
		return allColumns(table, s.Select)
	case *ast.Select:
		var columns ast.Columns
		for i, item := range s.SelectExprs {
			if item, ok := item.(*ast.AliasedExpr); ok {
				columns = append(columns, columnName(i))
				items = append(items, &ast.AliasedExpr{Expr: &ast.ColName{Name: columnName(i)}, As: nameOf(item)})
			}
		}
		if len(items) == len(s.SelectExprs) {
			table.Columns = columns
			return items
		}
	}
	return ast.SelectExprs{&ast.StarExpr{}}
}

// maxUnionChain is the longest chain of equal unions that the engine plans. Its time is cubic.
const maxUnionChain = 16

// splitChain turns a long chain of equal unions into the union of its halves.
func splitChain(s *ast.SetOp) {
	var links []*ast.SetOp
	for l, ok := s.Left.(*ast.SetOp); ok && l.Type == s.Type && l.With == nil && l.OrderBy == nil && l.Limit == nil; l, ok = l.Left.(*ast.SetOp) {
		links = append(links, l)
	}
	if len(links) > maxUnionChain && strings.HasPrefix(s.Type, ast.UnionStr) {
		above, middle := links[len(links)/2-1], links[len(links)/2]
		above.Left = middle.Right
		s.Left, s.Right = middle.Left, &ast.SetOp{Type: s.Type, Left: s.Left, Right: s.Right}
	}
}

func columnName(i int) ast.ColIdent { return ast.NewColIdent(fmt.Sprint("column_", i)) }

// unionOf replaces a VALUES table, whose values the engine would force into the first row's types.
func unionOf(rows ast.Values) ast.SelectStatement {
	if half := len(rows) / 2; half > 0 {
		return &ast.SetOp{Type: ast.UnionAllStr, Left: unionOf(rows[:half]), Right: unionOf(rows[half:])}
	}
	s := &ast.Select{}
	for i, e := range rows[0] {
		s.SelectExprs = append(s.SelectExprs, &ast.AliasedExpr{Expr: e, As: columnName(i)})
	}
	return s
}
