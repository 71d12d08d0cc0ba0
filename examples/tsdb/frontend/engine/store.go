package engine

import (
	"context"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"

	"github.com/metasrv/metasrv/examples/tsdb/frontend/cluster"
)

// Store is the SQL engine's interface to schemas, tables and rows. If metasrv rejects a request,
// the error is a *metasrv.Error.
type Store interface {
	Schemas(ctx context.Context) ([]string, error)
	// FindSchema looks up a schema case-insensitively and returns its stored name, or
	// metasrv.ErrSchemaNotFound.
	FindSchema(ctx context.Context, schema string) (string, error)
	CreateSchema(ctx context.Context, schema string) error
	DropSchema(ctx context.Context, schema string) error

	// TableNames returns the names of the tables in a schema.
	TableNames(ctx context.Context, schema string) ([]string, error)
	// Table looks up a table case-insensitively. It returns metasrv.ErrTableNotFound if there is
	// none.
	Table(ctx context.Context, name metasrv.TableName) (*cluster.Table, error)
	// Name returns the full name of a table in a schema.
	Name(schema, table string) metasrv.TableName
	// PartitionRule returns the partition rule of a table, or nil if it has none.
	PartitionRule(ctx context.Context, t *cluster.Table) (*metasrvpb.PartitionRule, error)
	CreateTable(ctx context.Context, t *cluster.NewTable) error
	DropTable(ctx context.Context, name metasrv.TableName) error

	// Reserve returns an empty memory reservation, which the caller grows as it buffers rows.
	Reserve() *cluster.Reservation
	// Write returns nil when all rows are acknowledged. After an error, some rows may be stored.
	Write(ctx context.Context, inserts ...cluster.Insert) error
	// Scan returns the rows of a table that match the query. A result is never partial.
	Scan(ctx context.Context, t *cluster.Table, q cluster.Query) (cluster.RowIter, error)
}
