// Package tablecmd implements "metactl table", which shows, alters, truncates and drops tables.
package tablecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/catalog/schema"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/loadcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablebackupcmd"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// New returns the command "metactl table".
func New(env *ctl.Env) *cobra.Command {
	cmd := usage.Group("table", "Tables and their routes",
		tableListCommand(env),
		tableGetCommand(env), tableAlterCommand(env),
		tableRouteCommand(env), loadcmd.NewTable(env),
		tableTruncateCommand(env), tableDropCommand(env), tableUndropCommand(env), tablePurgeCommand(env), tableSetReplicasCommand(env))
	cmd.AddCommand(tablebackupcmd.Commands(env)...)
	cmd.Aliases = []string{"tables"}
	return cmd
}

func tableListCommand(env *ctl.Env) *cobra.Command {
	req := &metasrvpb.ListTablesRequest{}
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Args: usage.NoArgs(),
		Short:   "List the tables",
		Example: "  metactl table list -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if req.SchemaName != "" && req.CatalogName == "" {
				req.CatalogName = parse.DefaultCatalog
			}
			req.Header = env.ReadHeader()
			return env.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				return listTables(ctx, env, c, req)
			})
		},
	}
	list.Flags().StringVar(&req.CatalogName, "catalog", "", "`NAME` only tables of this catalog")
	list.Flags().StringVar(&req.SchemaName, "schema", "", "`NAME` only tables of this schema")
	list.Flags().BoolVar(&req.AllStates, "all", false, "also list tables that are being created or dropped")
	list.Flags().BoolVar(&req.Retained, "dropped", false, "list only the dropped tables that can be undropped")
	return list
}

func tableGetCommand(env *ctl.Env) *cobra.Command {
	cmd := tablearg.NewCommand(env, "get NAME", "Show one table with its columns",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			return getTable(ctx, env, c, name)
		})
	cmd.Example = "  metactl table get cpu"
	return cmd
}

func tableRouteCommand(env *ctl.Env) *cobra.Command {
	cmd := tablearg.NewCommand(env, "route NAME", "Show where a table's regions are",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			return showTableRoute(ctx, env, c, name)
		})
	cmd.Long = "Shows which rows each region of a table has, and which nodes have its replicas.\n\n" + describe.RegionHelp
	cmd.Example = "  metactl table route greptime.public.cpu"
	return cmd
}

func listTables(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListTablesRequest) error {
	if env.Format != output.FormatJSON {
		req.View = metasrvpb.TableView_TABLE_VIEW_SUMMARY
	}
	if req.Retained {
		return listDroppedTables(ctx, env, c, req)
	}
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListTablesResponse]{
		Fetch: func(ctx context.Context, token string) (*metasrvpb.ListTablesResponse, error) {
			req.PageToken, req.Limit, req.ByName = token, ctl.PageLimit(token), true
			return listTablesSortedByName(ctx, c, req)
		},
		Columns: func(*metasrvpb.ListTablesResponse) []string {
			return []string{"TABLE", "ID", "STATE", "REGIONS", "PARTITIONED BY", "CREATED"}
		},
		Rows: func(g *output.Grid, page *metasrvpb.ListTablesResponse) {
			for _, t := range page.Tables {
				g.Row(describe.TableName(t.GetTableName()), output.Number(t.Id), tableState(t), output.Number(describe.RegionCount(t.PartitionRule)),
					describe.PartitionRule(t.PartitionRule), output.Date(t.CreatedAtMs))
			}
		},
	})
}

// listTablesSortedByName returns a page of tables, sorted by name. If the server doesn't support
// sorting, it fetches all tables and sorts them locally.
func listTablesSortedByName(ctx context.Context, c *client.Client, req *metasrvpb.ListTablesRequest) (*metasrvpb.ListTablesResponse, error) {
	resp, err := c.Catalog().ListTables(ctx, req)
	if err != nil {
		return nil, err
	}
	if resp.GetByName() {
		resp.ByName = nil // keep this field out of the JSON output
		return resp, nil
	}
	if resp.GetNextPageToken() != "" {
		if resp, err = c.ListTables(ctx, req); err != nil {
			return nil, err
		}
	}
	slices.SortStableFunc(resp.Tables, func(x, y *metasrvpb.Table) int { return compareNames(x.GetTableName(), y.GetTableName()) })
	return resp, nil
}

func compareNames(x, y *metasrvpb.TableName) int {
	return cmp.Or(
		strings.Compare(x.GetCatalogName(), y.GetCatalogName()),
		strings.Compare(x.GetSchemaName(), y.GetSchemaName()),
		strings.Compare(x.GetTableName(), y.GetTableName()),
	)
}

func tableState(t *metasrvpb.Table) string { return output.EnumName(t.GetState(), "TABLE_STATE_") }

func getTable(ctx context.Context, env *ctl.Env, c *client.Client, name metasrv.TableName) error {
	resp, err := c.Catalog().GetTable(ctx, &metasrvpb.GetTableRequest{Header: env.ReadHeader(), TableName: tablearg.ToProto(name)})
	if err != nil {
		return err
	}
	t := resp.GetTable()
	return env.PrintResponse(resp, func(w *output.Printer) {
		g := output.NewGrid(w)
		g.Row("Table", describe.TableName(t.GetTableName()))
		g.Row("Id", output.Number(t.GetId()))
		g.Row("State", tableState(t))
		g.Row("Created", output.Date(t.GetCreatedAtMs()))
		g.Row("Partitioned by", describe.PartitionRule(t.GetPartitionRule()))
		g.Row("Primary key", strings.Join(t.GetSchema().GetPrimaryKey(), ", "))
		g.Row("Time index", t.GetSchema().GetTimeIndex())
		g.Row("Options", output.KeyValues(t.GetSchema().GetOptions()))
		if schema.TTL(t.GetSchema()) > 0 {
			g.Row("Time to live", schema.DescribeTTL(t.GetSchema().GetOptions()[schema.OptionTTL]))
		}
		if n := resp.GetMinInSyncReplicas(); n > 0 {
			g.Row("Writes need", plural.Count(n, "in-sync replica"))
		}
		addLimitRows(ctx, c, g, t)
		if store := t.GetSharedStoreId(); store != 0 {
			g.Row("Shared store", fmt.Sprint(store))
		}
		g.Row("Schema version", output.Number(t.GetSchemaVersion()))
		g.Flush()
		if len(t.GetSchema().GetColumns()) == 0 {
			return
		}
		w.Printf("\n")
		g = output.NewGrid(w, "COLUMN", "TYPE", "NULLABLE", "COMMENT")
		for _, col := range t.GetSchema().GetColumns() {
			g.Row(col.Name, columnType(col), output.YesNo(col.Nullable), col.Comment)
		}
		g.Flush()
	})
}

func columnType(c *metasrvpb.Column) string {
	return cmp.Or(c.NativeType, output.EnumName(c.Type, "DATA_TYPE_"))
}

func showTableRoute(ctx context.Context, env *ctl.Env, c *client.Client, name metasrv.TableName) error {
	resp, route, err := tablearg.FetchRoute(ctx, env, c, name)
	if err != nil {
		return err
	}
	t := route.GetTable()
	return env.PrintResponse(resp, func(w *output.Printer) {
		w.Printf("table %s, id %d, route version %d, schema version %d\n\n",
			describe.TableName(t.GetTableName()), t.GetId(), route.RouteVersion, t.GetSchemaVersion())
		g := output.NewGrid(w, "REGION", "PARTITION", "LEADER", "FOLLOWERS", "LEADER EPOCH", "CONF VERSION")
		for _, r := range route.RegionRoutes {
			followers := make([]string, len(r.FollowerPeerIndexes))
			for i, index := range r.FollowerPeerIndexes {
				followers[i] = peerText(resp.Peers, index)
			}
			g.Row(metasrv.RegionID(r.GetRegion().GetId()).String(),
				describe.Partition(t.GetPartitionRule(), r.GetRegion(), w.Terminal),
				peerText(resp.Peers, r.LeaderPeerIndex), strings.Join(followers, ", "),
				output.Number(r.LeaderEpoch), output.Number(r.ConfVersion))
		}
		g.Flush()
	})
}

// peerText formats peers[index], or returns "none" if index is out of range.
func peerText(peers []*metasrvpb.Peer, index uint64) string {
	if index >= uint64(len(peers)) {
		return "none"
	}
	return describe.Node(peers[index])
}

func tableDropCommand(env *ctl.Env) *cobra.Command {
	yes, id := false, uint64(0)
	cmd := tablearg.NewCommand(env, "drop NAME", "Drop a table with its data",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			return dropTable(ctx, env, c, name, id)
		})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if !yes {
			if id, err = confirmDrop(cmd.Context(), env, args[0]); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
	cmd.Long = "Drops a table with its data. When the command returns, the name of the table is free. The datanodes delete the data\n" +
		"afterwards. That can't be undone, unless the cluster has a drop-retention: see \"metactl table undrop --help\"."
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask")
	cmd.Example = "  metactl table drop cpu"
	return change.WithWait(env, "the data is deleted, unless it is retained", cmd)
}

// confirmDrop is confirmTable for a drop.
func confirmDrop(ctx context.Context, env *ctl.Env, arg string) (id uint64, err error) {
	name, err := tablearg.Parse(env, arg)
	if err != nil {
		return 0, err
	}
	if !env.Interactive {
		return 0, usage.Errorf("a table is dropped only after a confirmation, and the input is not a terminal. To drop %s, add --yes", name)
	}
	return confirmTable(ctx, env, name, func(table string) {
		env.Err.Printf("Table %s and all its data will be deleted.\nType %s to drop it: ", table, name.Table)
	}, "nothing was dropped")
}

// dropTable drops the table with the given name, which must have confirmedID unless that is 0.
func dropTable(ctx context.Context, env *ctl.Env, c *client.Client, name metasrv.TableName, confirmedID uint64) error {
	// Send an empty header: writes have no read level, and the client library adds the request id.
	resp, err := c.Router().Delete(ctx, &metasrvpb.DeleteRequest{
		Header: &metasrvpb.RequestHeader{}, TableName: tablearg.ToProto(name), TableId: tablearg.Pin(ctx, c, tablearg.ToProto(name), confirmedID),
	})
	if err != nil {
		return err
	}
	if routes := resp.GetTableRoutes(); len(routes) > 0 {
		env.Completion = await.Deletion(routes[0].GetTable())
	}
	return env.PrintResponse(resp, func(w *output.Printer) {
		var id, regions uint64
		for _, r := range resp.TableRoutes {
			id, regions = r.GetTable().GetId(), uint64(len(r.RegionRoutes))
			if kept := r.GetTable().GetRetention(); kept != nil {
				w.Printf("dropped table %s, id %d; to bring it back until %s: metactl table undrop --id %d\n", name, id, keptUntil(kept), id)
				return
			}
		}
		w.Printf("dropped table %s, id %d; the datanodes delete its %s now\n", name, id, plural.Count(regions, "region"))
	})
}
