package engine

import (
	"errors"

	"github.com/dolthub/go-mysql-server/sql"
	infoschema "github.com/dolthub/go-mysql-server/sql/information_schema"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// catalogName is the name of MySQL's only catalog.
const catalogName = "def"

// informationSchema adds primary keys and regions to go-mysql-server's information_schema.
type informationSchema struct {
	sql.Database
	store Store
}

// describeFunc returns the rows that a table of information_schema has for t.
type describeFunc func(ctx *sql.Context, t *cluster.Table) ([]sql.Row, error)

// GetTableInsensitive implements sql.Database.
func (s informationSchema) GetTableInsensitive(ctx *sql.Context, name string) (sql.Table, bool, error) {
	if t, ok := showKeysTable(name); ok {
		return t, true, nil
	}
	builtin, ok, err := s.Database.GetTableInsensitive(ctx, name)
	if !ok {
		return nil, false, err
	}
	var describe describeFunc
	schema := builtin.Schema()
	switch builtin.Name() {
	case infoschema.StatisticsTableName:
		describe = statisticsRows
	case infoschema.KeyColumnUsageTableName:
		describe = keyColumnUsageRows
	case infoschema.TableConstraintsTableName:
		describe = tableConstraintsRows
	case infoschema.PartitionsTableName:
		describe, schema = s.partitionsRows, partitionsSchema(schema)
	default:
		return builtin, true, nil
	}
	return &infoschema.InformationSchemaTable{
		TableName: builtin.Name(), TableSchema: schema,
		Reader: func(ctx *sql.Context, _ sql.Catalog) (sql.RowIter, error) {
			rows, err := s.describeTables(ctx, describe)
			return sql.RowsToRowIter(rows...), toMySQLError(err)
		},
	}, true, nil
}

// describeTables returns the rows for all tables, except for tables that are dropped meanwhile.
func (s informationSchema) describeTables(ctx *sql.Context, describe describeFunc) ([]sql.Row, error) {
	schemas, err := s.store.Schemas(ctx)
	if err != nil {
		return nil, err
	}
	var all []sql.Row
	for _, schema := range schemas {
		names, err := s.store.TableNames(ctx, schema)
		if err != nil && !isDropped(err) {
			return nil, err
		}
		for _, name := range names {
			var rows []sql.Row
			t, err := s.store.Table(ctx, s.store.Name(schema, name))
			if err == nil {
				rows, err = describe(ctx, t)
			}
			if err != nil && !isDropped(err) {
				return nil, err
			}
			all = append(all, rows...)
		}
	}
	return all, nil
}

func isDropped(err error) bool {
	return errors.Is(err, metasrv.ErrTableNotFound) || errors.Is(err, metasrv.ErrSchemaNotFound)
}
