package engine

import (
	"cmp"
	"fmt"

	"github.com/dolthub/go-mysql-server/sql"
	infoschema "github.com/dolthub/go-mysql-server/sql/information_schema"
	"github.com/dolthub/go-mysql-server/sql/plan"
	ast "github.com/dolthub/vitess/go/vt/sqlparser"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// This file describes primary keys to clients. go-mysql-server describes only indexes, and it would
// plan lookups in any index that a table declares.

const primaryKeyName = "PRIMARY"

// showKeysFormat names an unlisted table of information_schema with the result of SHOW KEYS. Its
// arguments are the database, which may be empty, and the table.
const showKeysFormat = "keys of %q %q"

// rewriteShowKeys turns SHOW KEYS into a SELECT, because go-mysql-server ignores its WHERE clause.
// It returns other statements unchanged.
func rewriteShowKeys(stmt ast.Statement) ast.Statement {
	show, ok := stmt.(*ast.Show)
	if !ok || show.Type != ast.IndexStr {
		return stmt
	}
	name := fmt.Sprintf(showKeysFormat, cmp.Or(show.Database, show.Table.DbQualifier.String()), show.Table.Name.String())
	return &ast.Select{
		SelectExprs: ast.SelectExprs{&ast.StarExpr{}},
		From: ast.TableExprs{&ast.AliasedTableExpr{
			Expr: ast.TableName{DbQualifier: ast.NewTableIdent(sql.InformationSchemaDatabaseName), Name: ast.NewTableIdent(name)},
			As:   ast.NewTableIdent("keys"),
		}},
		Where: ast.NewWhere(ast.WhereStr, show.ShowIndexFilterOpt),
	}
}

// showKeysTable returns the table for a name in showKeysFormat.
func showKeysTable(name string) (sql.Table, bool) {
	var databaseName, tableName string
	if _, err := fmt.Sscanf(name, showKeysFormat, &databaseName, &tableName); err != nil {
		return nil, false
	}
	read := func(ctx *sql.Context, catalog sql.Catalog) (sql.RowIter, error) {
		in := cmp.Or(databaseName, ctx.GetCurrentDatabase())
		if in == "" {
			return nil, sql.ErrNoDatabaseSelected.New()
		}
		found, _, err := catalog.Table(ctx, in, tableName)
		t, ok := found.(*table)
		if !ok {
			return sql.RowsToRowIter(), err
		}
		return sql.RowsToRowIter(keyColumnRows(t.t, func(position uint32, column string) sql.Row {
			return sql.Row{t.Name(), int32(0), primaryKeyName, position, column, "A", nil, nil, nil, "", "BTREE", "", "", "YES", nil}
		})...), nil
	}
	schema := new(plan.ShowIndexes).Schema()
	schema[schema.IndexOfColName("Cardinality")].Nullable = true
	return &infoschema.InformationSchemaTable{TableName: name, TableSchema: schema, Reader: read}, true
}

// keyColumnRows returns a row for each column of the primary key. Positions count from 1.
func keyColumnRows(t *cluster.Table, row func(position uint32, column string) sql.Row) []sql.Row {
	var rows []sql.Row
	for i, column := range t.Schema.GetPrimaryKey() {
		rows = append(rows, row(uint32(i+1), column))
	}
	return rows
}

func statisticsRows(_ *sql.Context, t *cluster.Table) ([]sql.Row, error) {
	return keyColumnRows(t, func(position uint32, column string) sql.Row {
		return sql.Row{
			catalogName, t.Name.Schema, t.Name.Table, int32(0), t.Name.Schema, primaryKeyName, position, column,
			"A", nil, nil, nil, "", "BTREE", "", "", "YES", nil,
		}
	}), nil
}

func keyColumnUsageRows(_ *sql.Context, t *cluster.Table) ([]sql.Row, error) {
	return keyColumnRows(t, func(position uint32, column string) sql.Row {
		return sql.Row{catalogName, t.Name.Schema, primaryKeyName, catalogName, t.Name.Schema, t.Name.Table, column, position, nil, nil, nil, nil}
	}), nil
}

func tableConstraintsRows(_ *sql.Context, t *cluster.Table) ([]sql.Row, error) {
	if len(t.Schema.GetPrimaryKey()) == 0 {
		return nil, nil
	}
	return []sql.Row{{catalogName, t.Name.Schema, primaryKeyName, t.Name.Schema, t.Name.Table, "PRIMARY KEY", "YES"}}, nil
}
