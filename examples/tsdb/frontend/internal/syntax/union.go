package syntax

import (
	"fmt"
	"slices"
	"strings"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// sortedSetOperation moves s into a derived table, because the engine would skip the OFFSET before
// it sorts. It numbers the columns of the table, because their names may repeat.
func (t translator) sortedSetOperation(s *ast.SetOp) *ast.Select {
	rows := t.subquery(&ast.Subquery{Select: &ast.SetOp{Type: s.Type, Left: s.Left, Right: s.Right}})
	from := ast.TableExprs{&ast.AliasedTableExpr{Expr: rows, As: ast.NewTableIdent("union")}}
	sorted := &ast.Select{From: from, OrderBy: s.OrderBy, Limit: s.Limit, Into: s.Into}
	for i, name := range t.resultNames(rows.Select) {
		rows.Columns = append(rows.Columns, columnName(i))
		sorted.SelectExprs = append(sorted.SelectExprs, &ast.AliasedExpr{Expr: &ast.ColName{Name: columnName(i)}, As: name})
	}
	if sorted.SelectExprs == nil {
		sorted.SelectExprs = ast.SelectExprs{&ast.StarExpr{}}
	}
	t.query(sorted)
	sorted.With = s.With
	return sorted
}

// resultNames returns the names of the columns of a translated query, or nil if they are unknown.
func (t translator) resultNames(s ast.SelectStatement) (names []ast.ColIdent) {
	switch s := s.(type) {
	case *ast.SetOp:
		if s.With == nil {
			return t.resultNames(s.Left)
		}
	case *ast.ParenSelect:
		return t.resultNames(s.Select)
	case *ast.Select:
		if s.With != nil {
			t.with.Ctes = slices.Concat(t.with.Ctes, s.With.Ctes)
		}
		for _, item := range t.expandStars(s) {
			item, ok := item.(*ast.AliasedExpr)
			if !ok {
				return nil
			}
			names = append(names, nameOf(item))
		}
	}
	return names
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
