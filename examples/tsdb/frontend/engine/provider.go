package engine

import (
	"errors"

	"github.com/dolthub/go-mysql-server/sql"
	"github.com/dolthub/vitess/go/mysql"

	"github.com/metasrv/metasrv"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/column"
)

// databaseProvider presents the schemas of the catalog as databases.
type databaseProvider struct{ store Store }

var _ sql.CollatedDatabaseProvider = (*databaseProvider)(nil)

// Database implements sql.DatabaseProvider.
func (p *databaseProvider) Database(ctx *sql.Context, name string) (sql.Database, error) {
	exact, err := p.resolveSchemaName(ctx, name)
	if err != nil {
		return nil, err
	}
	return &database{store: p.store, name: exact}, nil
}

// resolveSchemaName looks up a schema case-insensitively and returns its stored name.
func (p *databaseProvider) resolveSchemaName(ctx *sql.Context, name string) (string, error) {
	exact, err := p.store.FindSchema(ctx, name)
	if errors.Is(err, metasrv.ErrSchemaNotFound) {
		return "", sqlError(mysql.ERBadDb, "42000", "Unknown database '%s'", name)
	}
	return exact, toMySQLError(err)
}

// HasDatabase implements sql.DatabaseProvider.
func (p *databaseProvider) HasDatabase(ctx *sql.Context, name string) bool {
	_, err := p.Database(ctx, name)
	return err == nil
}

// AllDatabases implements sql.DatabaseProvider. It reports failure as an SQL warning, because the
// interface has no error result.
func (p *databaseProvider) AllDatabases(ctx *sql.Context) []sql.Database {
	var all []sql.Database
	schemas, err := p.store.Schemas(ctx)
	if err != nil {
		ctx.Warn(mysql.ERUnknownError, "the schemas can't be listed: %s", err)
	}
	for _, s := range schemas {
		all = append(all, &database{store: p.store, name: s})
	}
	return all
}

// CreateDatabase implements sql.MutableDatabaseProvider.
func (p *databaseProvider) CreateDatabase(ctx *sql.Context, name string) error {
	return toMySQLError(p.store.CreateSchema(ctx, name))
}

// CreateCollatedDatabase implements sql.CollatedDatabaseProvider.
func (p *databaseProvider) CreateCollatedDatabase(ctx *sql.Context, name string, c sql.CollationID) error {
	if c != column.Collation {
		return notSupported("collation %s is not supported, only %s is", c.Name(), column.Collation.Name())
	}
	return p.CreateDatabase(ctx, name)
}

// DropDatabase implements sql.MutableDatabaseProvider. It refuses to drop a database with tables.
func (p *databaseProvider) DropDatabase(ctx *sql.Context, name string) error {
	exact, err := p.resolveSchemaName(ctx, name)
	if err != nil {
		return err
	}
	err = p.store.DropSchema(ctx, exact)
	if errors.Is(err, metasrv.ErrSchemaNotEmpty) {
		return sqlError(erDBNotEmpty, "HY000", "database '%s' has tables: drop them first", exact)
	}
	return toMySQLError(err)
}

// database presents a metasrv schema as an sql.Database.
type database struct {
	store Store
	name  string
}

var (
	_ sql.TableCreator     = (*database)(nil)
	_ sql.TableDropper     = (*database)(nil)
	_ sql.CollatedDatabase = (*database)(nil)
)

// Name implements sql.Database.
func (d *database) Name() string { return d.name }

// GetTableInsensitive implements sql.Database.
func (d *database) GetTableInsensitive(ctx *sql.Context, name string) (sql.Table, bool, error) {
	table := d.store.Name(d.name, name)
	if table.Validate() != nil {
		return nil, false, nil // no table can have this name
	}
	t, err := d.store.Table(ctx, table)
	switch {
	case errors.Is(err, metasrv.ErrTableNotFound):
		return nil, false, nil
	case err != nil:
		return nil, false, toMySQLError(err)
	}
	return withDumpTypes(ctx, newTable(d.store, t)), true, nil
}

// GetTableNames implements sql.Database.
func (d *database) GetTableNames(ctx *sql.Context) ([]string, error) {
	names, err := d.store.TableNames(ctx, d.name)
	return names, toMySQLError(err)
}

// DropTable implements sql.TableDropper.
func (d *database) DropTable(ctx *sql.Context, name string) error {
	connected, cancel := whileConnected(ctx)
	defer cancel()
	return toMySQLError(d.store.DropTable(connected, d.store.Name(d.name, name)))
}

// GetCollation implements sql.CollatedDatabase.
func (d *database) GetCollation(*sql.Context) sql.CollationID { return column.Collation }

// SetCollation implements sql.CollatedDatabase.
func (d *database) SetCollation(_ *sql.Context, c sql.CollationID) error {
	if c == column.Collation {
		return nil
	}
	return notSupported("collation %s is not supported, only %s is", c.Name(), column.Collation.Name())
}
