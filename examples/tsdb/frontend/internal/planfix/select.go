package planfix

import (
	"slices"
	"strconv"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// selection returns the plan of one SELECT, up to its LIMIT.
func (r *rewriter) selection(items []sql.Expression, c *clauses, from sql.Node) sql.Node {
	n, operands := r.node(from), each(c.Tuple, r.expr)
	items = each(items, r.expr)
	where, having := operands[0], operands[1]
	keys := each(operands[2:], func(key sql.Expression) sql.Expression { return r.resolvePosition(key, items) })
	groupKeys := keys[:c.GroupKeys]
	r.rejectAggregates(groupKeys...)
	r.rejectAliasesInSubqueries(items)
	if !isTrue(where) {
		n = plan.NewFilter(r.condition(where), n)
	}
	// results has the values of the items, and then the sort keys.
	results := append(each(items, withoutAlias), keys[c.GroupKeys:]...)
	if anyHas(append([]sql.Expression{having}, groupKeys...), isVolatile) && anyHas(items, isVolatile) {
		r.ok(expr.Refuse("a random value both in the select list and in GROUP BY or HAVING", "compute it in a subquery"))
	}
	if len(groupKeys) > 0 || anyHas(append([]sql.Expression{having}, results...), isGroupFunction) {
		s := &stage{rewriter: r, computes: isGroupFunction, keys: groupKeys}
		results, having = each(results, s.lift), s.lift(having)
		n = plan.NewGroupBy(s.selected(), groupKeys, n)
	}
	if r.rejectAggregates(having); !isTrue(having) {
		n = plan.NewHaving(having, n)
	}
	if anyHas(results, isWindowFunction) {
		s := &stage{rewriter: r, computes: isWindowFunction}
		results = each(results, s.lift)
		n = plan.NewWindow(s.selected(), n)
	}
	return r.output(n, items, results, c.Layout)
}

// output adds the select list, DISTINCT and ORDER BY to n.
func (r *rewriter) output(n sql.Node, items, results []sql.Expression, layout Layout) sql.Node {
	values, keys := results[:len(items)], results[len(items):]
	project := func(n sql.Node) sql.Node {
		for i, item := range items {
			if items[i] = values[i]; item != values[i] {
				items[i] = r.named(item.(sql.Nameable).Name(), values[i])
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

func (r *rewriter) rejectAliasesInSubqueries(items []sql.Expression) {
	var used sql.ColSet
	anyHas(items, func(e sql.Expression) bool {
		if s, ok := e.(*plan.Subquery); ok {
			used = used.Union(s.Correlated())
		}
		return false
	})
	for _, item := range items {
		if alias, ok := item.(*expression.Alias); ok && used.Contains(alias.Id()) {
			r.ok(expr.Refuse("the alias "+alias.Name()+" in a subquery", "repeat its expression"))
		}
	}
}

func (r *rewriter) named(name string, e sql.Expression) sql.Expression {
	return expression.NewAlias(name, e).WithId(r.newID())
}

func withoutAlias(e sql.Expression) sql.Expression {
	if alias, ok := e.(*expression.Alias); ok {
		return alias.Child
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
