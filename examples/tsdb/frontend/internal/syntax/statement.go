// Package syntax translates a parsed statement, so that go-mysql-server builds its expressions
// with package expr, and leaves the clauses of each SELECT to package planfix.
package syntax

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// Binder resolves a translated statement, and returns its columns.
type Binder func(ast.SelectStatement) (sql.Schema, error)

// translator is copied for each scope. It changes statements in place, and copies expressions.
type translator struct {
	bind Binder
	plan *expansion
	// with has the common table expressions that are in scope.
	with ast.With
	// sources has the FROM of each enclosing SELECT, and then of the current one.
	sources []ast.TableExprs
	// windows has the named windows of the current SELECT.
	windows ast.Window
	// alias returns the selected expression that a name stands for, or nil. alias may be nil.
	alias       func(name *ast.ColName, inAggregate bool) ast.Expr
	inAggregate bool
	// subqueries has those that are translated. A named window may be read several times.
	subqueries map[*ast.Subquery]bool
}

// Translate returns the statement to run in place of stmt. An error is reported when the engine
// builds the statement, because it would report an error of the parser as a syntax error.
func Translate(ctx context.Context, stmt ast.Statement, bind Binder) ast.Statement {
	plan := &expansion{ctx: ctx, bytes: map[*ast.Select]int64{}}
	t := translator{plan: plan, subqueries: map[*ast.Subquery]bool{}}
	t.bind = func(s ast.SelectStatement) (sql.Schema, error) {
		if !plan.fits() {
			return nil, plan.err
		}
		return bind(s)
	}
	stmt = t.statement(stmt)
	if len(plan.bytes) > 1 { // for their sum
		plan.reserve(stmt, ast.With{})
	}
	if plan.err != nil {
		return &ast.Select{SelectExprs: ast.SelectExprs{&ast.AliasedExpr{Expr: failing(plan.err)}}}
	}
	return stmt
}

func (t translator) statement(stmt ast.Statement) ast.Statement {
	switch s := stmt.(type) {
	case ast.SelectStatement:
		return t.query(s)
	case *ast.Explain:
		s.Statement = t.statement(s.Statement)
	case *ast.Insert:
		t = t.enterWith(s.With)
		switch rows := s.Rows.(type) {
		case *ast.AliasedValues:
			t.rows(rows.Values)
		case ast.SelectStatement:
			s.Rows = t.query(rows)
		}
	case *ast.Set:
		t.assignments(s.Exprs)
	case *ast.Show:
		for _, f := range []*ast.ShowFilter{s.Filter, cmp.Or(s.ShowTablesOpt, &ast.ShowTablesOpt{}).Filter} {
			if f != nil && f.Filter != nil {
				if f.Filter = t.condition(f.Filter); len(t.subqueries) > 0 && strings.EqualFold(s.Type, "variables") {
					f.Filter = failing(expr.Refuse("a subquery in SHOW VARIABLES", "select @@name"))
				}
			}
		}
	}
	return stmt
}

// assignments refuses to read a variable that the statement has set. MySQL reads the old value.
func (t translator) assignments(list ast.SetVarExprs) {
	assigned := map[string]bool{}
	t.alias = func(name *ast.ColName, _ bool) ast.Expr {
		if assigned[name.Name.Lowered()] {
			return failing(expr.Refuse("setting and then reading "+name.Name.String()+" in one SET", "use two statements"))
		}
		return nil
	}
	for _, v := range list {
		if v.Expr = t.value(v.Expr); v.Scope == ast.SetScope_User {
			assigned["@"+v.Name.Name.Lowered()] = true
		}
	}
}

func (t translator) rows(rows ast.Values) {
	for _, row := range rows {
		for i, e := range row {
			row[i] = t.value(e)
		}
	}
}

// value translates an expression whose value is stored.
func (t translator) value(e ast.Expr) ast.Expr {
	if is[*ast.Default](e) {
		return e
	}
	return t.expr(e)
}

func (t translator) enterWith(with *ast.With) translator {
	if with == nil {
		return t
	}
	t.with.Recursive = t.with.Recursive || with.Recursive
	for _, cte := range with.Ctes {
		if s, ok := cte.Expr.(*ast.Subquery); ok {
			if union, ok := s.Select.(*ast.SetOp); ok && with.Recursive && union.OrderBy == nil && (union.Limit == nil || union.Limit.Offset == nil) {
				t.operands(union) // its LIMIT ends the recursion
			} else {
				s.Select = t.query(s.Select)
			}
		}
		t.with.Ctes = append(slices.Clip(t.with.Ctes), cte)
	}
	return t
}

func (t translator) query(s ast.SelectStatement) ast.SelectStatement {
	t.alias, t.inAggregate = nil, false
	switch s := s.(type) {
	case *ast.Select:
		t = t.enterWith(s.With)
		t.selection(s)
		t.plan.bytes[s] = t.plan.reserve(s, t.with)
	case *ast.ParenSelect:
		s.Select = t.query(s.Select)
	case *ast.SetOp:
		if s.OrderBy == nil && s.Limit == nil {
			t.operands(s)
			break
		}
		return t.enterWith(s.With).sortedSetOperation(s)
	}
	return s
}

func (t translator) operands(s *ast.SetOp) {
	t = t.enterWith(s.With)
	if !t.with.Recursive {
		splitChain(s)
	}
	s.Left, s.Right = t.query(s.Left), t.query(s.Right)
}

func (t translator) subquery(s *ast.Subquery) *ast.Subquery {
	if !t.subqueries[s] {
		t.subqueries[s], s.Select = true, t.query(s.Select)
	}
	return s
}

func (t translator) tables(tables ...ast.TableExpr) (err error) {
	for i := range tables {
		err = cmp.Or(err, t.table(&tables[i]))
	}
	return err
}

func (t translator) table(place *ast.TableExpr) error {
	switch table := (*place).(type) {
	case *ast.JSONTableExpr: // it may read the tables before it
		table.Data = cast(t.expr(table.Data), "json", -1, 0)
		rows := &ast.Select{SelectExprs: ast.SelectExprs{&ast.StarExpr{}}}
		t.query(rows)
		rows.From = ast.TableExprs{table}
		*place = &ast.AliasedTableExpr{Expr: &ast.Subquery{Select: rows}, As: table.Alias, Lateral: true}
		return nil
	case *ast.ParenTableExpr:
		return t.tables(table.Exprs...)
	case *ast.JoinTableExpr:
		if on := table.Condition.On; on != nil {
			table.Condition.On = t.condition(on)
		}
		return cmp.Or(t.table(&table.LeftExpr), t.table(&table.RightExpr))
	case *ast.AliasedTableExpr:
		switch source := table.Expr.(type) {
		case *ast.Subquery:
			t.subquery(source)
		case *ast.ValuesStatement:
			table.As = ast.NewTableIdent(cmp.Or(table.As.String(), "values"))
			table.Expr = t.subquery(&ast.Subquery{Select: unionOf(source.Rows), Columns: source.Columns})
		}
		if len(table.Partitions) > 0 {
			return expr.Refuse("FROM … PARTITION", "use WHERE on the partition columns")
		}
		return nil
	}
	return expr.Refuse("a table function", "use JSON_TABLE or a subquery")
}
