package tablebackupcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/complete"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// backupFlags are the flags of "metactl table backup".
type backupFlags struct {
	copyFlags
	to   string
	all  bool
	keep int
}

func backupCommand(env *ctl.Env) *cobra.Command {
	var f backupFlags
	cmd := &cobra.Command{
		Use: "backup [NAME...] --to LOCATION", Short: "Save the rows of tables to a folder or a bucket",
		Long: `Saves tables with their rows, while they take writes. A backup has every write that was acknowledged before it began, and one
state of each region. It goes on through failovers, moves and splits, and counts only once it is complete.

` + locationHelp + ` The rows pass through
metactl, so it must reach the datanodes. If one of several tables fails, the others are still saved, and the exit code is 1.`,
		Example: `  metactl table backup orders --to /mnt/backups
  metactl table backup --all --to s3://backups/rows --keep 7 --rate 50MiB`,
		Args: cobra.ArbitraryArgs, ValidArgsFunction: complete.Tables(env),
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd.Context(), env, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.to, "to", "", "`LOCATION` folder or bucket for the backups")
	flags.BoolVar(&f.all, "all", false, "back up all tables")
	flags.IntVar(&f.keep, "keep", 0, "`N` after a table's backup is complete, delete all but its last N; 0 keeps all")
	f.addAll(flags)
	return cmd
}

func (f *backupFlags) run(ctx context.Context, env *ctl.Env, args []string) error {
	tables, err := parseTablesOrAll(args, f.all)
	if err != nil {
		return err
	}
	if f.keep < 0 {
		return usage.Errorf("--keep must not be negative")
	}
	if err := f.check(); err != nil {
		return err
	}
	store, err := openStore("to", f.to)
	if err != nil {
		return err
	}
	results := newReport(env)
	err = f.withClient(ctx, env, func(ctx context.Context, c *client.Client, backups *tablebackup.Client) (err error) {
		if f.all {
			tables, err = listTables(ctx, env, c)
		}
		if err != nil {
			return err
		}
		if len(tables) == 0 {
			results.printf("there are no tables\n")
		}
		return results.forEachTable(ctx, tables, func(table metasrv.TableName) error { return f.backUp(ctx, backups, store, table, results) })
	})
	return results.end(err)
}

func listTables(ctx context.Context, env *ctl.Env, c *client.Client) (tables []metasrv.TableName, err error) {
	resp, err := c.ListTables(ctx, &metasrvpb.ListTablesRequest{Header: env.ReadHeader(), View: metasrvpb.TableView_TABLE_VIEW_SUMMARY})
	for _, table := range resp.GetTables() {
		name := table.GetTableName()
		tables = append(tables, metasrv.TableName{Catalog: name.GetCatalogName(), Schema: name.GetSchemaName(), Table: name.GetTableName()})
	}
	return tables, err
}

func (f *backupFlags) backUp(ctx context.Context, backups *tablebackup.Client, store tablebackup.Store, table metasrv.TableName, results *report) error {
	saved, err := backups.Backup(ctx, table, store, f.options(results.env, table, "region"))
	if f.all && errors.Is(err, metasrv.ErrTableNotFound) {
		results.env.Err.Printf("warning: table %s was dropped or renamed meanwhile, and is not saved\n", table)
		return nil
	}
	if err != nil {
		return err
	}
	results.Backups = append(results.Backups, toJSON(saved))
	results.printf("backed up table %s as %s: %s\n", table, saved.ID, describeSize(saved))
	if f.keep == 0 {
		return nil
	}
	deleted, err := tablebackup.Prune(ctx, store, table, f.keep)
	results.addDeleted(deleted...)
	if err != nil {
		return fmt.Errorf("the backup is complete, but the older ones were not deleted: %w", err)
	}
	return nil
}
