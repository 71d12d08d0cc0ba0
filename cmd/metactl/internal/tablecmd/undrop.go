package tablecmd

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/cmd/metactl/internal/await"
	"github.com/metasrv/metasrv/cmd/metactl/internal/change"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// droppedTableCommand returns a command that calls f with the name or the id of a dropped table.
func droppedTableCommand(verb, short string, f func(context.Context, *metasrvpb.TableName, uint64) error) *cobra.Command {
	var id uint64
	cmd := &cobra.Command{
		Use: verb + " [NAME]", Short: short, Args: usage.Args(cobra.MaximumNArgs(1), "the name of a dropped table"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if (len(args) == 0) == (id == 0) {
				return usage.Errorf("give either the name of a dropped table or --id; see: metactl table list --dropped")
			}
			var name *metasrvpb.TableName
			if id == 0 {
				parsed, err := parse.TableName(args[0])
				if err != nil {
					return err
				}
				name = tablearg.ToProto(parsed)
			}
			return f(cmd.Context(), name, id)
		},
	}
	cmd.Flags().Uint64Var(&id, "id", 0, "`ID` of the table, if several dropped tables had the same name")
	return cmd
}

// withDroppedTableHint adds the next command to an error of Router.Undrop or Router.Purge.
func withDroppedTableHint(err error) error {
	switch {
	case errors.Is(err, metasrv.ErrTableExists):
		return failure.HintedError{Err: err, Hint: "Choose another name with --as NAME"}
	case errors.Is(err, metasrv.ErrTableNotFound), errors.Is(err, metasrv.ErrInvalidArgument):
		return failure.HintedError{Err: err, Hint: "List them with: metactl table list --dropped"}
	}
	return err
}

func tableUndropCommand(env *ctl.Env) *cobra.Command {
	var newName string
	cmd := droppedTableCommand("undrop", "Bring a dropped table back, with its data", func(ctx context.Context, name *metasrvpb.TableName, id uint64) error {
		return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Router().Undrop(ctx, &metasrvpb.UndropRequest{TableName: name, TableId: id, NewTableName: newName})
			if err != nil {
				return withDroppedTableHint(err)
			}
			printWarnings(env, resp.GetWarnings())
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("undropped table %s, id %d\n", describe.TableName(resp.GetTable().GetTableName()), resp.GetTable().GetId())
			})
		})
	})
	cmd.Long = "Brings a dropped table back, with its data. If its schema was dropped too, the schema is created again.\n\n" +
		"Tables are retained only if this was set before the drop: metactl config set drop-retention 24h"
	cmd.Flags().StringVar(&newName, "as", "", "`NAME` new name in the same schema, if the former name is taken")
	cmd.Example = "  metactl table undrop cpu\n  metactl table undrop --id 1024 --as cpu_old"
	return cmd
}

func tablePurgeCommand(env *ctl.Env) *cobra.Command {
	var yes bool
	cmd := droppedTableCommand("purge", "Delete the data of a dropped table now", func(ctx context.Context, name *metasrvpb.TableName, id uint64) (err error) {
		if !yes {
			if id, err = confirmPurge(ctx, env, name, id); err != nil {
				return err
			}
			name = nil
		}
		return env.WithClientTimeout(ctx, func(ctx context.Context, c *client.Client) error {
			resp, err := c.Router().Purge(ctx, &metasrvpb.PurgeRequest{TableName: name, TableId: id})
			if err != nil {
				return withDroppedTableHint(err)
			}
			env.Completion = await.Deletion(resp.GetTable())
			return env.PrintResponse(resp, func(w *output.Printer) {
				w.Printf("purged table %s, id %d; the datanodes delete its regions now\n", describe.TableName(resp.GetTable().GetTableName()),
					resp.GetTable().GetId())
			})
		})
	})
	cmd.Long = "Ends the retention of a dropped table, so that the datanodes delete its data. That can't be undone."
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "don't ask")
	cmd.Example = "  metactl table purge cpu"
	return change.WithWait(env, "the data is deleted", cmd)
}

// confirmPurge asks about the dropped table with the given name or id, and returns its id.
func confirmPurge(ctx context.Context, env *ctl.Env, name *metasrvpb.TableName, id uint64) (uint64, error) {
	if !env.Interactive {
		return 0, usage.Errorf("a table is purged only after a confirmation, and the input is not a terminal. Add --yes")
	}
	if name != nil {
		switch ids, err := tablearg.DroppedIDs(ctx, env, name); {
		case err != nil:
			return 0, err
		case len(ids) == 0:
			return 0, withDroppedTableHint(metasrv.ErrTableNotFound.With("no dropped table %q is retained", describe.TableName(name)))
		case len(ids) > 1:
			return 0, withDroppedTableHint(metasrv.InvalidArgument("table_name",
				"several dropped tables had the name %q: choose one by its id", describe.TableName(name)))
		default:
			id = ids[0]
		}
	}
	env.Err.Printf("All data of the dropped table with id %d will be deleted. That can't be undone.\nType purge to go on: ", id)
	return id, change.Confirm(env, "purge", "nothing was purged")
}

func listDroppedTables(ctx context.Context, env *ctl.Env, c *client.Client, req *metasrvpb.ListTablesRequest) error {
	return ctl.PrintPagedList(ctx, env, output.PagedList[*metasrvpb.ListTablesResponse]{
		Fetch: func(ctx context.Context, _ string) (*metasrvpb.ListTablesResponse, error) {
			resp, err := c.ListDroppedTables(ctx, req)
			slices.SortStableFunc(resp.GetTables(), func(x, y *metasrvpb.Table) int { return compareNames(x.GetTableName(), y.GetTableName()) })
			return resp, err
		},
		Columns: func(*metasrvpb.ListTablesResponse) []string {
			return []string{"TABLE", "ID", "REGIONS", "DROPPED", "KEPT UNTIL"}
		},
		Rows: func(g *output.Grid, page *metasrvpb.ListTablesResponse) {
			for _, t := range page.Tables {
				g.Row(describe.TableName(t.GetTableName()), output.Number(t.Id), output.Number(describe.RegionCount(t.PartitionRule)),
					output.Date(t.GetRetention().GetDroppedAtMs()), keptUntil(t.GetRetention()))
			}
		},
	})
}

func keptUntil(r *metasrvpb.Retention) string {
	if r.GetPurgeAtMs() == 0 {
		return "it is purged"
	}
	return output.Date(r.GetPurgeAtMs())
}
