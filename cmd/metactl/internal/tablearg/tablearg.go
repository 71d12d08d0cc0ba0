// Package tablearg resolves the table that an argument of metactl names, and suggests a similar
// name if there is no such table.
package tablearg

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// Pin returns confirmedID, or else the id of the table that has the name now. A retry of the
// request then can't reach another table.
func Pin(ctx context.Context, c *client.Client, name *metasrvpb.TableName, confirmedID uint64) uint64 {
	if confirmedID != 0 {
		return confirmedID
	}
	resp, _ := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{TableName: name}) // the request fails too
	return resp.GetTable().GetId()
}

// ToProto returns a table name as a message of the protocol.
func ToProto(n metasrv.TableName) *metasrvpb.TableName {
	return &metasrvpb.TableName{CatalogName: n.Catalog, SchemaName: n.Schema, TableName: n.Table}
}

// NewCommand returns a command that calls f with the table that the first argument names.
func NewCommand(
	env *ctl.Env, use, short string, f func(context.Context, *client.Client, metasrv.TableName) error,
) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short,
		Args:              usage.Args(cobra.ExactArgs(1), "the name of a table"),
		ValidArgsFunction: complete.Tables(env),
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := Parse(env, args[0])
			if err != nil {
				return err
			}
			return env.WithClientTimeout(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return f(ctx, c, name)
			})
		},
	}
}

// FetchRoute returns the route of one table.
func FetchRoute(
	ctx context.Context, env *ctl.Env, c *client.Client, name metasrv.TableName,
) (*metasrvpb.RouteResponse, *metasrvpb.TableRoute, error) {
	resp, err := c.Router().Route(ctx, &metasrvpb.RouteRequest{
		Header: env.ReadHeader(), TableNames: []*metasrvpb.TableName{ToProto(name)},
	})
	if err != nil {
		return nil, nil, err
	}
	if n := len(resp.TableRoutes); n != 1 {
		return nil, nil, fmt.Errorf("asked for the route of table %s, got %d routes", name, n)
	}
	return resp, resp.TableRoutes[0], nil
}

// Parse parses a table name argument. It saves the name in env.Table, for "did you mean"
// suggestions.
func Parse(env *ctl.Env, arg string) (metasrv.TableName, error) {
	name, err := parse.TableName(arg)
	env.Table = name
	return name, err
}

// IsRetained reports whether env.Table is known to be a dropped table that can be undropped.
func IsRetained(ctx context.Context, env *ctl.Env) bool {
	ids, _ := DroppedIDs(ctx, env, ToProto(env.Table)) // none after an error
	return len(ids) > 0
}

// DroppedIDs returns the retained tables that had the given name.
func DroppedIDs(ctx context.Context, env *ctl.Env, name *metasrvpb.TableName) (ids []uint64, err error) {
	err = env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
		list, err := c.ListDroppedTables(ctx, &metasrvpb.ListTablesRequest{
			CatalogName: name.CatalogName, SchemaName: name.SchemaName, View: metasrvpb.TableView_TABLE_VIEW_SUMMARY,
		})
		for _, t := range list.GetTables() {
			if t.GetTableName().GetTableName() == name.TableName {
				ids = append(ids, t.GetId())
			}
		}
		return err
	})
	return ids, err
}
