// Package planfix replaces the parts of go-mysql-server's plans that give wrong answers: GROUP BY,
// HAVING, windows, DISTINCT, ORDER BY and set operations. The engine matches their expressions by
// name. Here they are matched by structure. Names, joins, sorting and subqueries stay with the
// engine.
package planfix

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/analyzer"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// wrongRules are the engine's rules that change the meaning of some plans, or that know only the
// engine's expressions.
var wrongRules = []string{
	"eraseProjection", "flattenDistinct", "hoistOutOfScopeFilters", "inlineSubqueryAliasRefs",
	"simplifyFilters", "unnestExistsSubqueries", "validateOperands", "validateAggregations",
}

// RemoveWrongRules removes the rules that must not run together with Rule.
func RemoveWrongRules(a *analyzer.Analyzer) {
	for _, batch := range a.Batches {
		batch.Rules = slices.DeleteFunc(slices.Clone(batch.Rules), func(r analyzer.Rule) bool {
			return slices.ContainsFunc(wrongRules, func(name string) bool { return strings.EqualFold(name, r.Id.String()) })
		})
	}
}

// Rule is the analyzer rule that completes the plan of a statement from package syntax.
func Rule(
	_ *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	if !hasClauses(n) { // the engine analyzes parts of a plan again
		return n, transform.SameTree, nil
	}
	r := &rewriter{lastID: math.MaxUint16 / 2, types: map[sql.ColumnId]sql.Type{}, columns: map[sql.ColumnId]sql.Expression{}}
	rewritten := r.node(n)
	return rewritten, transform.NewTree, r.err
}

// rewriter rewrites one statement. After an error, its methods return their input.
type rewriter struct {
	err error
	// lastID is far above the ids that the engine has given to columns.
	lastID sql.ColumnId
	// types has the columns of derived tables. The engine types a UNION by its first SELECT.
	types map[sql.ColumnId]sql.Type
	// columns has a reference to each column that the statement has used so far.
	columns map[sql.ColumnId]sql.Expression
	// outer has the columns of enclosing queries that the current subquery uses.
	outer sql.ColSet
	// volatiles counts the calls such as RAND() so far.
	volatiles int
}

// ok records err, and reports whether there has been no error.
func (r *rewriter) ok(err error) bool {
	r.err = cmp.Or(r.err, err)
	return r.err == nil
}

func (r *rewriter) newID() sql.ColumnId {
	if r.lastID++; r.lastID == 0 {
		r.ok(expr.Refuse("a statement with so many columns", "split it"))
	}
	return r.lastID
}

// maxLimit keeps LIMIT + OFFSET within an int64. A huge limit is the idiom for only an OFFSET.
const maxLimit = int64(1) << 62

func (r *rewriter) node(n sql.Node) sql.Node {
	switch n := n.(type) {
	case *plan.InsertInto:
		return n.WithSource(r.node(n.Source))
	case *plan.DescribeQuery:
		return n.WithQuery(r.node(n.Query()))
	case *plan.Project:
		if c, from := clausesBelow(n); c != nil {
			return r.selection(n.Projections, c, from)
		}
	case *plan.SetOp:
		return r.setOperation(n)
	case *plan.RecursiveCte:
		return r.recursion(n)
	case *plan.SubqueryAlias:
		return r.derivedTable(n)
	case *plan.RecursiveTable:
		r.noteTypes(n.Columns(), n.Schema())
	case *plan.JoinNode:
		join := *n
		rewritten := r.withChildren(&join, r.node(n.Left()), r.node(n.Right())).(*plan.JoinNode)
		if n.Filter != nil {
			rewritten.Filter = r.condition(r.expr(n.Filter))
		}
		return rewritten
	case *plan.Limit:
		if l, ok := n.Limit.(*expression.Literal); ok {
			rows, _ := l.Value().(int64)
			n.Limit = expression.NewLiteral(min(rows, maxLimit), types.Int64)
		}
	}
	n = r.withChildren(n, each(n.Children(), r.node)...)
	switch n.(type) {
	case *plan.Set, *plan.Values, *plan.ValueDerivedTable:
		with := n.(sql.Expressioner)
		if rewritten, err := with.WithExpressions(each(with.Expressions(), r.expr)...); r.ok(err) {
			return rewritten
		}
	}
	return n
}

func each[T any](list []T, f func(T) T) []T {
	results := make([]T, len(list))
	for i, item := range list {
		results[i] = f(item)
	}
	return results
}

func (r *rewriter) withChildren(n sql.Node, children ...sql.Node) sql.Node {
	if len(children) > 0 {
		if rewritten, err := n.WithChildren(children...); r.ok(err) {
			return rewritten
		}
	}
	return n
}

// nested rewrites a subquery that uses the given outer columns.
func (r *rewriter) nested(n sql.Node, correlated sql.ColSet) sql.Node {
	defer func(outer sql.ColSet) { r.outer = outer }(r.outer)
	r.outer = r.outer.Union(correlated)
	return r.node(n)
}

func (r *rewriter) derivedTable(n *plan.SubqueryAlias) sql.Node {
	rewritten := r.withChildren(n, r.nested(n.Child, n.Correlated))
	r.noteTypes(n.Columns(), rewritten.Schema())
	if _, recurses := n.Child.(*plan.RecursiveCte); recurses || r.err != nil {
		return rewritten
	}
	// The engine moves filters into the table by this mapping.
	items, mapping := selectList(rewritten), map[sql.ColumnId]sql.Expression{}
	n.Columns().ForEach(func(id sql.ColumnId) { mapping[id] = referenceTo(items[len(mapping)]) })
	return rewritten.(*plan.SubqueryAlias).WithScopeMapping(mapping)
}

func (r *rewriter) noteTypes(ids sql.ColSet, schema sql.Schema) {
	var id sql.ColumnId
	for i, c := range schema {
		if schema.IndexOfColName(c.Name) != i {
			r.ok(mysql.NewSQLError(mysql.ERDupFieldName, "42S21", "Duplicate column name '%s': give one of them another name with AS", c.Name))
		}
		id, _ = ids.Next(id + 1)
		r.types[id] = c.Type
	}
}

// expr rewrites the subqueries in e, and corrects the types of its columns.
func (r *rewriter) expr(e sql.Expression) sql.Expression {
	rewritten, _, err := transform.Expr(e, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		switch e := e.(type) {
		case *expression.GetField:
			if t, ok := r.types[e.Id()]; ok {
				e = expression.NewGetFieldWithTable(int(e.Id()), int(e.TableId()), t, e.Database(), e.Table(), e.Name(), true)
			}
			r.columns[e.Id()] = e
			return e, transform.NewTree, nil
		case *plan.Subquery:
			before := r.volatiles
			if e = e.WithQuery(r.nested(e.Query, e.Correlated())); r.volatiles > before {
				e = e.WithVolatile()
			}
			return e, transform.NewTree, nil
		case *plan.ExistsSubquery:
			return r.exists(e), transform.NewTree, nil
		}
		if isVolatile(e) {
			r.volatiles++
		}
		return e, transform.SameTree, nil
	})
	if !r.ok(err) {
		return e
	}
	return rewritten
}

func isVolatile(e sql.Expression) bool {
	f, ok := e.(sql.FunctionExpression)
	return ok && expr.IsVolatile(strings.ToLower(f.FunctionName()))
}
