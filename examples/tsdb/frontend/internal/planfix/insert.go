package planfix

import (
	"slices"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/go-mysql-server/sql/expression"
	"github.com/dolthub/go-mysql-server/sql/plan"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/internal/expr"
)

// storing converts the values of an INSERT to the types of their columns. This is no analyzer rule,
// because the engine skips those for rows of literals.
type storing struct{ sql.NodeExecBuilder }

// Build implements sql.NodeExecBuilder.
func (s storing) Build(ctx *sql.Context, n sql.Node, outer sql.Row) (sql.RowIter, error) {
	if insert, ok := n.(*plan.InsertInto); ok {
		// The engine has added a projection that puts the values into the order of the table.
		source, err := forStorage(insert.Source.Children()[0], insert)
		if err != nil {
			return nil, err
		}
		return s.NodeExecBuilder.Build(ctx, insert.WithSource(plan.NewProject(tableOrder(insert), source)), outer)
	}
	iter, err := s.NodeExecBuilder.Build(ctx, n, outer)
	return &resultIter{RowIter: iter}, err
}

// tableOrder corrects the projection of an INSERT. For it, the engine matches names by other rules
// of letter case than elsewhere, and would lose the values for a column such as İl.
func tableOrder(insert *plan.InsertInto) []sql.Expression {
	schema, items := insert.Destination.Schema(), slices.Clone(insert.Source.(*plan.Project).Projections)
	for i, c := range schema {
		if is[*expression.GetField](items[i]) {
			items[i] = c.Default
		}
	}
	for position, name := range insert.ColumnNames {
		i := schema.IndexOfColName(name)
		items[i] = expression.NewGetField(position, schema[i].Type, schema[i].Name, schema[i].Nullable)
	}
	return items
}

func forStorage(source sql.Node, insert *plan.InsertInto) (_ sql.Node, err error) {
	var rows [][]sql.Expression
	if values, ok := source.(*plan.Values); ok {
		rows = values.ExpressionTuples
	} else {
		rows = append(rows, fieldsOf(source.Schema()))
		if project, ok := source.(*plan.Project); ok {
			for i, item := range project.Projections {
				if named, ok := item.(expr.Named); ok && is[*expression.Literal](named.Child) {
					rows[0][i] = named.Child // x'41' is a number only as a literal
				}
			}
		}
		source = plan.NewProject(rows[0], source)
	}
	schema := insert.Destination.Schema()
	for i, name := range insert.ColumnNames {
		t := schema[schema.IndexOfColName(name)].Type
		for _, row := range rows {
			if is[*expression.Wrapper](row[i]) {
				continue // DEFAULT, which has no type
			}
			if row[i], err = expr.ForStorage(row[i], t); err != nil {
				return nil, err
			}
		}
	}
	return source, nil
}

func fieldsOf(schema sql.Schema) []sql.Expression {
	fields := make([]sql.Expression, len(schema))
	for i, c := range schema {
		fields[i] = expression.NewGetField(i, c.Type, c.Name, true)
	}
	return fields
}
