package client

import (
	"context"

	"github.com/metasrv/metasrv"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// ChangeTable applies all changes to a table or none, and returns a route that has them. Package
// catalog/schema builds the changes. The source of the cache must be a Client.
//
// It returns metasrv.ErrTableNotFound if the table has been dropped or renamed, and
// metasrv.ErrNodeLacksAbility if one of its datanodes can't follow the change.
func (c *RouteCache) ChangeTable(ctx context.Context, table *TableRoute, changes ...*metasrvpb.TableChange) (*TableRoute, error) {
	source, ok := c.source.(interface {
		Catalog() metasrvpb.CatalogClient
	})
	if !ok {
		return nil, metasrv.InvalidArgument("source", "of the route cache has no method Catalog")
	}
	name := table.Name
	resp, err := source.Catalog().ChangeTable(ctx, &metasrvpb.ChangeTableRequest{
		TableName: &metasrvpb.TableName{CatalogName: name.Catalog, SchemaName: name.Schema, TableName: name.Table},
		TableId:   uint64(table.ID), Changes: changes,
	})
	c.Invalidate(name, 0) // a refusal may also show that the route is outdated
	if err != nil {
		return nil, err
	}
	name.Table = resp.GetTable().GetTableName().GetTableName()
	return c.Fresh(ctx, name)
}
