package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/plan"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// nested rewrites a subquery that uses the given outer columns.
func (r *rewriter) nested(n sql.Node, correlated sql.ColSet) sql.Node {
	defer func(outer sql.ColSet) { r.outer = outer }(r.outer)
	r.outer = r.outer.Union(correlated)
	return r.node(n)
}

func (r *rewriter) derivedTable(n *plan.SubqueryAlias) sql.Node {
	if items, ok := n.Child.(*plan.Project); ok {
		_, from := clausesBelow(items)
		if t, ok := from.(*plan.JSONTable); ok { // the engine misses the columns of its argument
			n = n.WithCorrelated(usedColumns(t.Expressions()))
		}
	}
	before := r.volatiles
	table := n.WithScopeMapping(nil)
	table.IsLateral, table.OuterScopeVisibility = false, !r.outer.Union(n.Correlated).Empty()
	rewritten := r.withChildren(table, r.nested(n.Child, n.Correlated))
	if r.volatiles > before {
		if slices.Contains(r.volatileTables, n.Child) {
			r.ok(expr.Refuse("reading a WITH query with random values twice", "store its rows in a table"))
		}
		r.volatileTables = append(r.volatileTables, n.Child)
	}
	r.noteTypes(n.Columns(), rewritten.Schema())
	if _, recurses := n.Child.(*plan.RecursiveCte); recurses || r.err != nil {
		return rewritten
	}
	if rows := rewritten.Children()[0]; isMerged(rows) {
		keepAllDigits(rows)
	}
	// planJoins moves filters into the table by this mapping.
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

func (r *rewriter) subquery(s *plan.Subquery) *plan.Subquery {
	before := r.volatiles
	s = s.WithQuery(r.nested(s.Query, s.Correlated()))
	if r.volatiles > before {
		return s.WithVolatile()
	}
	return s
}
