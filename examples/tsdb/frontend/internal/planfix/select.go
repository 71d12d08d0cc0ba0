package planfix

import (
	"slices"
	"strconv"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// selection returns the plan of one SELECT, up to its LIMIT.
func (r *rewriter) selection(items []sql.Expression, c *clauses, from sql.Node) sql.Node {
	n, aliases, operands := r.node(from), each(c.aliases, r.item), each(c.Tuple, r.expr)
	if where := operands[0]; !isTrue(where) {
		n = plan.NewFilter(r.condition(where), n)
	}
	items = each(items, r.item)
	aliases = append(aliases, r.extractAliases(items, operands[1:], c.GroupKeys)...)
	operands = each(operands, func(e sql.Expression) sql.Expression { return r.resolveReferences(r.resolvePosition(e, items), items) })
	having, keys := operands[1], each(operands[2:], r.asColumn)
	groupKeys := keys[:c.GroupKeys]
	r.rejectAggregates(groupKeys...)
	// results has the values of the items, and then the sort keys.
	results := append(each(each(items, withoutAlias), r.asColumn), keys[c.GroupKeys:]...)
	n, aliases = r.computeAliases(n, aliases, slices.Concat(results, operands[1:]))
	if len(groupKeys) > 0 || anyHas(append(slices.Concat(results, aliases), having), isGroupFunction) {
		if len(groupKeys) == 0 {
			results = results[:len(items)] // one row needs no order
		}
		s := &stage{rewriter: r, computes: isGroupFunction, keys: groupKeys, pending: idsOf(aliases)}
		values := each(results[:len(items)], s.lift)
		aliases, having = each(aliases, s.lift), s.lift(having)
		s.isSorting = true
		results = slices.Concat(values, each(results[len(items):], s.lift))
		n, aliases = r.computeAliases(plan.NewGroupBy(s.selected(), groupKeys, n), aliases, append(results, having))
	}
	if r.rejectAggregates(having); !isTrue(having) {
		n = plan.NewHaving(having, n)
	}
	if anyHas(slices.Concat(results, aliases), isWindowFunction) {
		s := &stage{rewriter: r, computes: isWindowFunction, pending: idsOf(aliases)}
		results, aliases = each(results, s.lift), each(aliases, s.lift)
		n, _ = r.computeAliases(plan.NewWindow(s.selected(), n), aliases, results)
	}
	return r.output(n, items, results, c.Layout)
}

// output adds the select list, DISTINCT and ORDER BY to n.
func (r *rewriter) output(n sql.Node, items, results []sql.Expression, layout Layout) sql.Node {
	values, keys := results[:len(items)], results[len(items):]
	project := func(n sql.Node) sql.Node {
		for i, item := range items {
			if c, ok := withoutAlias(item).(*expression.CollatedExpression); ok && is[*expression.GetField](values[i]) {
				collation, _ := c.CollationCoercibility(nil) // it also binds the query around this one
				values[i] = expression.NewCollatedExpression(values[i], collation)
			}
			if items[i] = values[i]; !is[*expression.GetField](item) || item != values[i] {
				items[i] = r.named(transform.ExpressionToColumn(item, item.String()).Name, values[i])
			}
		}
		return plan.NewProject(items, n)
	}
	if layout.Distinct && len(keys) > 0 || slices.ContainsFunc(keys, func(e sql.Expression) bool { return !is[*expression.GetField](e) }) {
		// Compute the keys first. The engine's sort would compute them for each comparison.
		s := &stage{rewriter: r}
		values = each(values, s.add)
		keys = each(keys, s.share)
		if n = plan.NewProject(s.outputs, n); layout.Distinct && len(s.outputs) == len(values) {
			n, layout.Distinct = plan.NewDistinct(n), false
		}
	}
	if len(keys) > 0 {
		n = plan.NewSort(expr.SortFields(keys, layout.Descending), n)
	}
	if layout.Distinct {
		return plan.NewDistinct(project(n))
	}
	return project(n)
}

func (r *rewriter) resolvePosition(key sql.Expression, items []sql.Expression) sql.Expression {
	if !is[position](key) {
		return key
	}
	if i, _ := strconv.Atoi(key.String()); i >= 1 && i <= len(items) {
		return withoutAlias(items[i-1])
	}
	r.ok(mysql.NewSQLError(mysql.ERBadFieldError, "42S22", "Unknown column '%s': the select list has %d", key, len(items)))
	return key
}

func (r *rewriter) asColumn(e sql.Expression) sql.Expression {
	if types.IsTuple(e.Type()) {
		r.ok(sql.ErrInvalidOperandColumns.New(1, types.NumColumns(e.Type())))
	}
	if column, err := expr.AsColumn(e); r.ok(err) {
		return column
	}
	return e
}

// keepAllDigits undoes asColumn in the select list of n. MySQL rounds a quotient only for the
// client, or when it has to keep rows for grouping or DISTINCT.
func keepAllDigits(n sql.Node) {
	switch n := n.(type) {
	case *plan.Limit, *plan.Offset, *plan.Sort:
		keepAllDigits(n.Children()[0])
	case *plan.Project:
		for _, item := range n.Projections {
			if named, ok := item.(expr.Named); ok {
				named.Child = expr.WithAllDigits(named.Child)
			}
		}
		keepAllDigits(n.Child)
	}
}

// isMerged reports whether MySQL merges the derived table n into the query around it.
func isMerged(n sql.Node) bool {
	switch n.(type) {
	case *plan.Project, *plan.Sort, *plan.Filter:
		return isMerged(n.Children()[0])
	case *plan.JoinNode, *plan.SubqueryAlias, *plan.TableAlias:
		return true
	}
	return isTable(n)
}

func (r *rewriter) named(name string, e sql.Expression) sql.Expression {
	return expr.NewNamed(name, r.newID(), e)
}

func withoutAlias(e sql.Expression) sql.Expression {
	if is[*expression.Alias](e) || is[expr.Named](e) {
		return e.Children()[0]
	}
	return e
}

func isTrue(e sql.Expression) bool {
	l, ok := e.(*expression.Literal)
	return ok && l.Value() == true
}

func isGroupFunction(e sql.Expression) bool { return is[*expr.Aggregate](e) && !isWindowFunction(e) }

func isWindowFunction(e sql.Expression) bool {
	a, ok := e.(*expr.Aggregate)
	return ok && a.Frame != nil
}
