package replicated

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client/datanode/conns"
	"github.com/metasrv/metasrv/client/datanode/shared"
	datanodepb "github.com/metasrv/metasrv/proto/metasrv/datanode/v1"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// InSchema returns a Client for the tables of another schema, such as one of
// metasrv.DefaultCatalog. It shares the connections of c, so Close of either closes both.
func (c *Client) InSchema(catalog, schema string) *Client {
	other := *c
	other.catalog = catalog
	other.schema = schema
	return &other
}

func (c *Client) tableName(table string) metasrv.TableName {
	return metasrv.TableName{Catalog: c.catalog, Schema: c.schema, Table: table}
}

// CreateSchema creates the client's schema, unless it exists. Its catalog must exist.
func (c *Client) CreateSchema(ctx context.Context) error {
	_, err := c.metasrv.Catalog().CreateSchema(ctx, &metasrvpb.CreateSchemaRequest{CatalogName: c.catalog, SchemaName: c.schema, IfNotExists: true})
	return err
}

// CreateTable creates the table that frontend.KeyValueTable or frontend.KeyRangeTable describes, in
// the client's schema. A request may name another schema than the default one instead. CreateTable
// returns metasrv.ErrTableExists if the name is taken.
func (c *Client) CreateTable(ctx context.Context, table *metasrvpb.CreateRequest) error {
	return c.frontend.CreateTable(ctx, c.inOwnSchema(table), c.createReplica)
}

// CreateSharedTable is like CreateTable for the datanodes of RunShared. The table must not ask for
// more than one replica.
func (c *Client) CreateSharedTable(ctx context.Context, table *metasrvpb.CreateRequest) error {
	return shared.CreateTable(ctx, c.frontend, c.inOwnSchema(table), c.createReplica)
}

// inOwnSchema moves a request from the default schema to the client's.
func (c *Client) inOwnSchema(table *metasrvpb.CreateRequest) *metasrvpb.CreateRequest {
	name := table.GetTableName()
	if name.GetCatalogName() != metasrv.DefaultCatalog || name.GetSchemaName() != metasrv.DefaultSchema {
		return table
	}
	moved := proto.CloneOf(table)
	moved.TableName.CatalogName = c.catalog
	moved.TableName.SchemaName = c.schema
	return moved
}

func (c *Client) createReplica(ctx context.Context, to *metasrvpb.Peer, request *datanodepb.CreateReplicaRequest) (*datanodepb.CreateReplicaResponse, error) {
	conn, err := c.nodes.Get(conns.NodeFromPeer(to))
	if err != nil {
		return nil, err
	}
	return datanodepb.NewDatanodeClient(conn).CreateReplica(ctx, request)
}

// ChangeTable is like client.RouteCache.ChangeTable. The datanodes need a SchemaMachine.
func (c *Client) ChangeTable(ctx context.Context, table string, changes ...*metasrvpb.TableChange) error {
	route, err := c.frontend.Routes().Fresh(ctx, c.tableName(table))
	if err == nil {
		_, err = c.frontend.Routes().ChangeTable(ctx, route, changes...)
	}
	return err
}

// ListTables returns the sorted names of the tables in the client's schema.
func (c *Client) ListTables(ctx context.Context) ([]string, error) {
	if c.catalog == "" || c.schema == "" { // metasrv would list all schemas
		return nil, metasrv.InvalidArgument("schema", "needs a name and a catalog")
	}
	resp, err := c.metasrv.ListTables(ctx, &metasrvpb.ListTablesRequest{CatalogName: c.catalog, SchemaName: c.schema})
	var names []string
	for _, table := range resp.GetTables() {
		names = append(names, table.GetTableName().GetTableName())
	}
	slices.Sort(names)
	return names, err
}

// DropTable drops a table, or returns metasrv.ErrTableNotFound. Its rows are deleted at once,
// unless the cluster has a drop retention. During that time, metactl table undrop brings it back.
func (c *Client) DropTable(ctx context.Context, table string) error {
	defer c.frontend.Routes().Invalidate(c.tableName(table), 0)
	name := &metasrvpb.TableName{CatalogName: c.catalog, SchemaName: c.schema, TableName: table}
	_, err := c.metasrv.Router().Delete(ctx, &metasrvpb.DeleteRequest{TableName: name})
	return err
}
