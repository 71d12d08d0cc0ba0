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

func refersTo(e, item sql.Expression) bool {
	reference, ok := e.(itemReference)
	return ok && is[expr.Named](item) && reference.alias == item.(expr.Named).Name()
}

func (r *rewriter) resolveReferences(e sql.Expression, items []sql.Expression) sql.Expression {
	replaced, _, err := transform.Expr(e, func(e sql.Expression) (sql.Expression, transform.TreeIdentity, error) {
		if i := slices.IndexFunc(items, func(item sql.Expression) bool { return refersTo(e, item) }); i >= 0 {
			return withoutAlias(items[i]), transform.NewTree, nil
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

// extractAliases returns the items that must become columns: those that a subquery reads, and the
// random ones that HAVING or a key of GROUP BY reads. operands are HAVING and the keys.
func (r *rewriter) extractAliases(items, operands []sql.Expression, groupKeys int) (aliases []sql.Expression) {
	used := usedColumns(items).Difference(r.outer)
	for i, item := range items {
		alias, ok := item.(expr.Named)
		if !ok {
			continue
		}
		isRandom, readers := anyHas(alias.Children(), isVolatile), operands[:1+groupKeys]
		for k, key := range readers {
			if isRandom && k > 0 && (expr.Same(key, alias.Child) || is[position](key) && key.String() == strconv.Itoa(i+1)) {
				readers[k] = NewItemReference(alias.Name())
			}
		}
		if used.Contains(alias.Id()) || isRandom && anyHas(readers, func(e sql.Expression) bool { return refersTo(e, alias) }) {
			if aliases = append(aliases, alias); isRandom {
				items[i] = r.named(alias.Name(), referenceTo(alias))
			}
		}
	}
	return aliases
}

// computeAliases adds a column to n for each alias that needs no later stage, and returns the other
// aliases. It keeps the columns that the readers use.
func (r *rewriter) computeAliases(n sql.Node, aliases, readers []sql.Expression) (_ sql.Node, rest []sql.Expression) {
	for i, alias := range aliases {
		if anyHas(alias.Children(), is[*expr.Aggregate]) || usedColumns(alias.Children()).Intersects(idsOf(rest)) {
			rest = append(rest, alias)
			continue
		}
		s := &stage{rewriter: r, outputs: []sql.Expression{alias}, pending: idsOf(slices.Concat(rest, aliases[i:]))}
		anyHas(slices.Concat(readers, rest, aliases[i+1:]), func(e sql.Expression) bool {
			s.keep(e)
			return false
		})
		n = plan.NewProject(s.outputs, n)
	}
	return n, rest
}

func idsOf(aliases []sql.Expression) (ids sql.ColSet) {
	for _, alias := range aliases {
		ids.Add(alias.(expr.Named).Id())
	}
	return ids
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
