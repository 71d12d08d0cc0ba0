package planfix

import (
	"slices"
	"strconv"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/go-mysql-server/sql/transform"
	"github.com/dolthub/go-mysql-server/sql/types"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// itemReference stands for an item of the select list, until resolveReferences replaces it.
type itemReference struct {
	*expression.Literal
	alias string
}

// NewItemReference returns a reference to the item of the select list that has the given alias.
func NewItemReference(alias string) sql.Expression {
	return itemReference{expression.NewLiteral(nil, types.Null), alias}
}

func (r *rewriter) resolveReferences(e sql.Expression, items []sql.Expression) sql.Expression {
	return r.replace(e, func(e sql.Expression) sql.Expression {
		if reference, ok := e.(itemReference); ok {
			for _, item := range items {
				if alias, ok := item.(expr.Named); ok && alias.Name() == reference.alias {
					return alias.Child
				}
			}
		}
		return nil
	})
}

// replace replaces the parts of e for which with returns an expression.
func (r *rewriter) replace(e sql.Expression, with func(sql.Expression) sql.Expression) sql.Expression {
	replaced, _, err := transform.Expr(e, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if other := with(e); other != nil {
			return other, transform.NewTree, nil
		}
		return e, transform.SameTree, nil
	})
	if !r.ok(err) {
		return e
	}
	return replaced
}

// item rewrites an item of a select list. An alias keeps its id, by which subqueries read it.
func (r *rewriter) item(e sql.Expression) sql.Expression {
	alias, ok := e.(*expression.Alias)
	if !ok {
		return r.expr(e)
	}
	value := r.expr(alias.Child)
	r.types[alias.Id()] = value.Type()
	return expr.NewNamed(alias.Name(), alias.Id(), value)
}

// computeAliases adds a column to n for each item that a subquery reads, and for each random item
// that HAVING or GROUP BY reads. clauses are the operands of a Layout after WHERE.
func (r *rewriter) computeAliases(n sql.Node, items, clauses []sql.Expression, groupKeys int) sql.Node {
	used, pending := usedColumns(slices.Concat(items, clauses)).Difference(r.outer), sql.ColSet{}
	for i, item := range items {
		alias, ok := item.(expr.Named)
		if !ok {
			continue
		}
		isRead := func(e sql.Expression) bool {
			reference, ok := e.(itemReference)
			return ok && reference.alias == alias.Name() || is[position](e) && e.String() == strconv.Itoa(i+1)
		}
		if used.Contains(alias.Id()) || anyHas(alias.Children(), isVolatile) && anyHas(clauses[:1+groupKeys], isRead) {
			pending.Add(alias.Id())
		}
	}
	for i, item := range items {
		alias, ok := item.(expr.Named)
		if !ok || !pending.Contains(alias.Id()) {
			continue
		}
		r.rejectAggregates(alias)
		column := expr.NewNamed("#"+alias.Name(), alias.Id(), alias.Child)
		outputs := []sql.Expression{column}
		used.Difference(pending).ForEach(func(id sql.ColumnId) {
			if input := r.columns[id]; input != nil {
				outputs = append(outputs, input)
			}
		})
		pending.Remove(alias.Id())
		used.Add(alias.Id())
		r.columns[alias.Id()] = referenceTo(column)
		if n = plan.NewProject(outputs, n); anyHas(alias.Children(), isVolatile) {
			items[i] = r.named(alias.Name(), referenceTo(column))
		}
	}
	return n
}

// usedColumns returns the columns that the expressions and their subqueries read from the row.
func usedColumns(list []sql.Expression) (used sql.ColSet) {
	anyHas(list, func(e sql.Expression) bool {
		switch e := e.(type) {
		case *expression.GetField:
			used.Add(e.Id())
		case *plan.Subquery:
			used.UnionWith(e.Correlated())
		}
		return false
	})
	return used
}
