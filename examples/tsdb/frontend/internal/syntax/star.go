package syntax

import (
	"cmp"
	"slices"
	"strings"

	ast "github.com/dolthub/vitess/go/vt/sqlparser"
)

// expandStars returns the select list with columns in place of each star. It keeps a star whose
// tables can't be resolved alone.
func (t translator) expandStars(s *ast.Select) (items ast.SelectExprs) {
	for _, item := range s.SelectExprs {
		if star, ok := item.(*ast.StarExpr); ok {
			if columns, err := t.starColumns(star.TableName, s.From...); err == nil && len(columns) > 0 {
				for _, c := range columns {
					items = append(items, &ast.AliasedExpr{Expr: c})
				}
				continue
			}
		}
		items = append(items, item)
	}
	return items
}

func isNatural(j *ast.JoinTableExpr) bool { return strings.HasPrefix(j.Join, "natural") }

func mergesColumns(table ast.TableExpr) bool {
	if list, ok := table.(*ast.ParenTableExpr); ok {
		return slices.ContainsFunc(list.Exprs, mergesColumns)
	}
	j, ok := table.(*ast.JoinTableExpr)
	return ok && (len(j.Condition.Using) > 0 || isNatural(j) || mergesColumns(j.LeftExpr) || mergesColumns(j.RightExpr))
}

// starColumns returns the columns of "qualifier.*", or of "*" if the qualifier is empty.
func (t translator) starColumns(qualifier ast.TableName, tables ...ast.TableExpr) (all []*ast.ColName, err error) {
	for i := 0; i < len(tables) && err == nil; i++ {
		var columns []*ast.ColName
		switch table := tables[i].(type) {
		case *ast.ParenTableExpr:
			columns, err = t.starColumns(qualifier, table.Exprs...)
		case *ast.JoinTableExpr:
			left, errLeft := t.starColumns(qualifier, table.LeftExpr)
			right, errRight := t.starColumns(qualifier, table.RightExpr)
			columns, err = joinColumns(table, left, right), cmp.Or(errLeft, errRight)
		case *ast.AliasedTableExpr:
			columns, err = t.tableColumns(qualifier, table)
		}
		all = append(all, columns...)
	}
	return all, err
}

func (t translator) tableColumns(qualifier ast.TableName, table *ast.AliasedTableExpr) (columns []*ast.ColName, err error) {
	name, _ := table.Expr.(ast.TableName)
	if !table.As.IsEmpty() {
		name = ast.TableName{Name: table.As}
	}
	if !qualifier.IsEmpty() && !strings.EqualFold(qualifier.Name.String(), name.Name.String()) {
		return nil, nil
	}
	schema, err := t.bind(&ast.Select{With: &t.with, SelectExprs: ast.SelectExprs{&ast.StarExpr{}}, From: ast.TableExprs{table}})
	for _, c := range schema {
		columns = append(columns, &ast.ColName{Qualifier: name, Name: ast.NewColIdent(c.Name)})
	}
	return columns, err
}

// joinColumns returns the common columns of the sides once, and then the other columns.
func joinColumns(j *ast.JoinTableExpr, left, right []*ast.ColName) []*ast.ColName {
	if j.Join == ast.NaturalRightJoinStr || j.Join == ast.RightJoinStr && len(j.Condition.Using) > 0 {
		left, right = right, left
	}
	var common, others []*ast.ColName
	for _, c := range left {
		i := slices.IndexFunc(right, func(other *ast.ColName) bool { return isNamed(other, c) })
		if i >= 0 && (isNatural(j) || slices.ContainsFunc(j.Condition.Using, c.Name.Equal)) {
			common, right = append(common, c), slices.Delete(right, i, i+1)
		} else {
			others = append(others, c)
		}
	}
	return slices.Concat(common, others, right)
}
