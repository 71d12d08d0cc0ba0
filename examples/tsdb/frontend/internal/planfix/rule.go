// Package planfix replaces the parts of go-mysql-server's plans that give wrong answers: joins,
// GROUP BY, HAVING, windows, DISTINCT, ORDER BY and set operations. The engine matches their
// expressions by name. Here they are matched by structure.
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

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// wrongRules are the engine's rules that change the meaning of some plans, or that know only the
// engine's expressions.
var wrongRules = []string{
	"eraseProjection", "flattenDistinct", "hoistOutOfScopeFilters", "inlineSubqueryAliasRefs",
	"moveJoinConditionsToFilter", "pushFilters", "pushdownSubqueryAliasFilters", "replaceCrossJoins",
	"simplifyFilters", "unnestExistsSubqueries", "validateOperands", "validateAggregations",
}

// ReplaceWrongRules removes or replaces the rules that must not run together with Rule.
func ReplaceWrongRules(a *analyzer.Analyzer) {
	for _, batch := range a.Batches {
		batch.Rules = slices.DeleteFunc(slices.Clone(batch.Rules), func(r analyzer.Rule) bool {
			return slices.ContainsFunc(wrongRules, func(name string) bool { return strings.EqualFold(name, r.Id.String()) })
		})
		for i, r := range batch.Rules {
			if r.Id.String() == "optimizeJoins" {
				batch.Rules[i].Apply = planJoins
			}
		}
	}
}

// Rule is the analyzer rule that completes the plan of a statement from package syntax.
func Rule(
	ctx *sql.Context, _ *analyzer.Analyzer, n sql.Node, _ *plan.Scope, _ analyzer.RuleSelector, _ *sql.QueryFlags,
) (sql.Node, transform.TreeIdentity, error) {
	_, isInsert := n.(*plan.InsertInto)
	if !isInsert && !hasClauses(n) { // the engine analyzes parts of a plan again
		return n, transform.SameTree, nil
	}
	r := &rewriter{lastID: math.MaxUint16 / 2, types: map[sql.ColumnId]sql.Type{}, columns: map[sql.ColumnId]sql.Expression{}}
	r.isStrict = isInsert && strings.Contains(strings.ToUpper(sql.LoadSqlMode(ctx).String()), "STRICT")
	r.subtractsSigned = sql.LoadSqlMode(ctx).ModeEnabled("NO_UNSIGNED_SUBTRACTION")
	rewritten := r.node(n)
	return rewritten, transform.NewTree, r.err
}

// rewriter rewrites one statement. After an error, its methods return their input.
type rewriter struct {
	failure
	// isStrict is true for an INSERT in the strict sql_mode.
	isStrict bool
	// subtractsSigned is true in the sql_mode NO_UNSIGNED_SUBTRACTION.
	subtractsSigned bool
	// lastID is far above the ids that the engine has given to columns.
	lastID sql.ColumnId
	// types has the columns of derived tables. The engine types a UNION by its first SELECT.
	types map[sql.ColumnId]sql.Type
	// columns has a reference to each column that the statement has used so far.
	columns map[sql.ColumnId]sql.Expression
	// working is the table that the current recursion reads, under workingName.
	working     sql.Schema
	workingName string
	// volatileTables has the derived tables with random values.
	volatileTables []sql.Node
	// outer has the columns of enclosing queries that the current subquery uses.
	outer sql.ColSet
	// volatiles counts the calls such as RAND() so far.
	volatiles int
}

// failure keeps the first error.
type failure struct{ err error }

// ok records err, and reports whether there has been no error.
func (r *failure) ok(err error) bool {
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
		source := r.node(n.Source)
		keepAllDigits(source)
		return n.WithSource(source)
	case *plan.DescribeQuery:
		return n.WithQuery(r.node(n.Query()))
	case *plan.Project:
		if c, from := clausesBelow(n); c != nil {
			return r.selection(n.Projections, c, from)
		}
	case *plan.Filter: // the WHERE of SHOW. Subqueries find their columns only above a table.
		if !hasClauses(n) {
			break
		}
		var ids sql.ColSet
		for range n.Schema() {
			ids.Add(r.newID())
		}
		return plan.NewFilter(r.expr(n.Expression), plan.NewSubqueryAlias("", "", n.Child).WithColumns(ids))
	case *plan.SetOp:
		return r.setOperation(n)
	case *plan.RecursiveCte:
		return r.recursion(n)
	case *plan.SubqueryAlias:
		return r.derivedTable(n)
	case *plan.RecursiveTable, *plan.TableAlias:
		if working := workingTable(n); working != nil {
			r.working, r.workingName = working.Schema(), n.(sql.Nameable).Name()
			return n
		}
	case *plan.JoinNode:
		return r.join(n)
	case *plan.Limit:
		if l, ok := n.Limit.(*expression.Literal); ok {
			rows, _ := l.Value().(int64)
			n.Limit = expression.NewLiteral(min(rows, maxLimit), types.Int64)
		}
	}
	n = r.withChildren(n, each(n.Children(), r.node)...)
	switch n.(type) {
	case *plan.Set, *plan.Values, *plan.JSONTable:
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

func (r *failure) withChildren(n sql.Node, children ...sql.Node) sql.Node {
	if len(children) > 0 {
		if rewritten, err := n.WithChildren(children...); r.ok(err) {
			return rewritten
		}
	}
	return n
}

// expr rewrites the subqueries in e, and corrects the types of its columns.
func (r *rewriter) expr(e sql.Expression) sql.Expression {
	rewritten, _, err := transform.Expr(e, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		switch e := e.(type) {
		case *expression.GetField:
			if i := r.working.IndexOfColName(e.Name()); i >= 0 && strings.EqualFold(e.Table(), r.workingName) {
				r.types[e.Id()] = r.working[i].Type
			}
			if t, ok := r.types[e.Id()]; ok {
				e = expression.NewGetFieldWithTable(int(e.Id()), int(e.TableId()), t, e.Database(), e.Table(), e.Name(), true)
			}
			r.columns[e.Id()] = e
			return e, transform.NewTree, nil
		case *plan.Subquery:
			return r.subquery(e), transform.NewTree, nil
		case *expr.Call:
			if r.isStrict {
				e.SetStrict()
			}
			if r.subtractsSigned && e.FunctionName() == "-" {
				e.SetSigned()
				return e, transform.NewTree, nil
			}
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
