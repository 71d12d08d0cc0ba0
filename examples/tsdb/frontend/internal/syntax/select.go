package syntax

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/planfix"
)

// selection translates one SELECT. The engine sees only its select list, FROM, WHERE and LIMIT. The
// other clauses are hidden in WHERE, with aliases replaced by what they stand for.
func (t translator) selection(s *ast.Select) {
	t.windows = s.Window
	if err := t.tables(s.From...); err != nil {
		s.From, s.Where = nil, ast.NewWhere(ast.WhereStr, failing(err))
		return
	}
	t.sources = append(slices.Clip(t.sources), s.From)
	if slices.ContainsFunc(s.From, mergesColumns) { // the engine would repeat, drop or move the common columns
		s.SelectExprs = t.expandStars(s)
	}
	for _, item := range s.SelectExprs {
		if item, ok := item.(*ast.AliasedExpr); ok {
			t.item(item)
		}
	}
	names := selectNames{t, s}
	layout := planfix.Layout{Distinct: s.QueryOpts.Distinct, GroupKeys: len(s.GroupBy)}
	operands := ast.Exprs{t.filter(s.Where), names.using(names.inHaving).filter(s.Having)}
	for _, key := range s.GroupBy {
		operands = append(operands, names.key(key, names.columnFirst))
	}
	for _, key := range s.OrderBy {
		operands = append(operands, names.key(key.Expr, names.selectedFirst))
		layout.Descending = append(layout.Descending, key.Direction == ast.DescScr)
	}
	s.Where = ast.NewWhere(ast.WhereStr, names.withAliases(inject(fmt.Sprint(layout), layout.New, operands...), operands[1:]))
	s.QueryOpts.Distinct, s.GroupBy, s.Having, s.Window, s.OrderBy = false, nil, nil, nil, nil
}

func (t translator) filter(w *ast.Where) ast.Expr {
	if w == nil {
		return ast.BoolVal(true)
	}
	return t.condition(w.Expr)
}

// item translates an item of a select list. It names all but columns, so that each gets an id.
func (t translator) item(item *ast.AliasedExpr) {
	item.Expr = withoutParentheses(item.Expr)
	switch {
	case !is[*ast.ColName](item.Expr):
		item.As = nameOf(item)
	case strings.Contains(ast.String(item.Expr), "@"):
		return // as an alias, the name of a variable would hide the variable
	}
	item.Expr, item.InputExpression = t.expr(item.Expr), ""
}

func nameOf(item *ast.AliasedExpr) ast.ColIdent {
	if column, ok := item.Expr.(*ast.ColName); ok && item.As.IsEmpty() {
		return column.Name
	}
	return ast.NewColIdent(cmp.Or(item.As.String(), asWritten(item.InputExpression), ast.String(item.Expr)))
}

// selectNames resolves the names in GROUP BY, HAVING and ORDER BY. Its select list is translated.
type selectNames struct {
	translator
	*ast.Select
}

type aliasRule = func(name *ast.ColName, inAggregate bool) ast.Expr

func (n selectNames) using(rule aliasRule) translator {
	n.alias = rule
	return n.translator
}

// key translates a key of GROUP BY or ORDER BY. The rule applies if the key is only a name.
func (n selectNames) key(e ast.Expr, rule aliasRule) ast.Expr {
	switch e := withoutParentheses(e).(type) {
	case *ast.ColName:
		return n.using(rule).expr(e)
	case *ast.SQLVal:
		if e.Type == ast.IntVal && size(e) >= 0 || e.Type == ast.ValArg {
			return inject("position", planfix.NewPosition, e)
		}
	}
	return n.using(n.columnFirst).expr(e)
}

// withAliases makes aliases visible to subqueries in operands. The engine shows an alias only to
// the later items of a select list, so the clauses become such an item.
func (n selectNames) withAliases(clauses ast.Expr, operands ast.Exprs) ast.Expr {
	carrier, seen := &ast.Select{}, map[string]bool{}
	for _, subquery := range find[*ast.Subquery](operands) {
		for _, name := range find[*ast.ColName](subquery) {
			if !name.Qualifier.IsEmpty() || seen[name.Name.Lowered()] {
				continue
			}
			seen[name.Name.Lowered()] = true
			if item, err := n.itemNamed(name); item != nil && err == nil && !needsReference(item.Expr) {
				if has, err := n.hasColumn(&ast.StarExpr{}, name); !has && err == nil && !item.As.IsEmpty() {
					carrier.SelectExprs = append(carrier.SelectExprs, item)
				}
			}
		}
	}
	if carrier.SelectExprs == nil {
		return clauses
	}
	carrier.SelectExprs = append(carrier.SelectExprs, &ast.AliasedExpr{Expr: clauses, As: ast.NewColIdent("clauses")})
	return wrap("aliases", &ast.Subquery{Select: carrier}, planfix.WithAliases)
}

// itemNamed returns the item with the given name, or nil.
func (n selectNames) itemNamed(name *ast.ColName) (found *ast.AliasedExpr, err error) {
	for _, item := range n.SelectExprs {
		item, ok := item.(*ast.AliasedExpr)
		if !ok || !item.As.Equal(name.Name) && (!item.As.IsEmpty() || !isNamed(item.Expr, name)) {
			continue
		}
		if found != nil && !isSame(found.Expr, item.Expr) {
			return nil, fmt.Errorf("ambiguous column name %q", name.Name.String())
		}
		if found = item; !is[*ast.ColName](item.Expr) {
			break // as in MySQL, only columns can be ambiguous
		}
	}
	return found, nil
}

// selected returns the expression of the item with the given name, or nil.
func (n selectNames) selected(name *ast.ColName) ast.Expr {
	item, err := n.itemNamed(name)
	switch {
	case err != nil:
		return failing(err)
	case item == nil:
		return nil
	case !needsReference(item.Expr):
		return item.Expr
	}
	build := func(...sql.Expression) (sql.Expression, error) {
		return planfix.NewItemReference(item.As.String()), nil
	}
	return ast.InjectedExpr{Expression: &injection{"item", build, ast.Exprs{item.Expr}}} // without children, which the engine would build
}

// needsReference reports whether a copy of a selected expression could mean something else. That is
// so if the expression is random, or has a subquery, which may read an alias.
func needsReference(e ast.Expr) bool {
	return find[*ast.Subquery](e) != nil || slices.ContainsFunc(find[*ast.FuncExpr](e), func(f *ast.FuncExpr) bool { return expr.IsVolatile(f.Name.Lowered()) })
}

// find returns the outermost nodes of the type T.
func find[T ast.SQLNode](root ast.SQLNode) (found []T) {
	_ = ast.Walk(func(node ast.SQLNode) (bool, error) { // the visitor never fails
		match, ok := node.(T)
		if ok {
			found = append(found, match)
		}
		return !ok, nil
	}, root)
	return found
}

func isSame(a, b ast.Expr) bool {
	if x, ok := a.(*ast.ColName); ok && isNamed(b, x) && (x.Qualifier.IsEmpty() || b.(*ast.ColName).Qualifier.IsEmpty()) {
		return true
	}
	return ast.String(a) == ast.String(b)
}

func isNamed(e ast.Expr, name *ast.ColName) bool {
	column, ok := e.(*ast.ColName)
	return ok && column.Name.Equal(name.Name)
}

func (n selectNames) selectedFirst(name *ast.ColName, _ bool) ast.Expr {
	if e := n.selected(name); e != nil {
		return e
	}
	for _, item := range n.SelectExprs {
		if star, ok := item.(*ast.StarExpr); ok && !star.TableName.IsEmpty() {
			if has, _ := n.hasColumn(star, name); has { // after an error, the engine resolves the name
				return &ast.ColName{Qualifier: star.TableName, Name: name.Name}
			}
		}
	}
	return nil
}

func (n selectNames) columnFirst(name *ast.ColName, _ bool) ast.Expr {
	e := n.selected(name)
	if e == nil || isNamed(e, name) {
		return e
	}
	switch has, err := n.hasColumn(&ast.StarExpr{}, name); {
	case err != nil: // FROM has lateral columns. If it is wrong, the engine reports that first.
		return failing(expr.Refuse("the alias "+name.Name.String()+" in this subquery", "repeat its expression"))
	case has:
		return nil
	}
	return e
}

// inHaving prefers a key of GROUP BY, then a selected item.
func (n selectNames) inHaving(name *ast.ColName, inAggregate bool) ast.Expr {
	if inAggregate {
		return n.columnFirst(name, true)
	}
	for _, key := range n.GroupBy {
		if v, ok := key.(*ast.SQLVal); ok && size(v) >= 1 && size(v) <= len(n.SelectExprs) {
			key = arguments(n.SelectExprs)[size(v)-1]
		} else if is[*ast.ColName](key) {
			key = n.key(key, n.columnFirst)
		}
		if isNamed(key, name) {
			return key
		}
	}
	return n.selectedFirst(name, false)
}

// hasColumn reports whether star includes a column with the given name.
func (n selectNames) hasColumn(star *ast.StarExpr, name *ast.ColName) (bool, error) {
	query := &ast.Select{With: &n.with, SelectExprs: ast.SelectExprs{star}, From: n.From}
	schema, err := n.bind(query)
	for i := len(n.sources) - 2; i >= 0 && err != nil; i-- { // FROM may have outer columns
		inner := &ast.AliasedTableExpr{Expr: &ast.Subquery{Select: query}, As: ast.NewTableIdent("inner"), Lateral: true}
		star = &ast.StarExpr{TableName: ast.TableName{Name: inner.As}}
		query = &ast.Select{With: &n.with, SelectExprs: ast.SelectExprs{star}, From: append(slices.Clip(n.sources[i]), inner)}
		schema, err = n.bind(query)
	}
	if sql.ErrNoTablesUsed.Is(err) {
		return false, nil
	}
	return schema.IndexOfColName(name.Name.String()) >= 0, err
}
