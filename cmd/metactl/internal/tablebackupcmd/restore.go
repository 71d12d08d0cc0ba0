package tablebackupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/describe"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/shell"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

// storageKinds has the values of --storage.
var storageKinds = map[string]metasrvpb.StorageKind{
	"":       metasrvpb.StorageKind_STORAGE_KIND_UNSPECIFIED,
	"local":  metasrvpb.StorageKind_STORAGE_KIND_LOCAL,
	"shared": metasrvpb.StorageKind_STORAGE_KIND_SHARED,
}

// restoreFlags are the flags of "metactl table restore".
type restoreFlags struct {
	copyFlags
	from, as, before, storage string
	all                       bool
	selector                  tablebackup.Selector
	table                     tablebackup.RestoreOptions
}

func restoreCommand(env *ctl.Env) *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use: "restore [NAME...] --from LOCATION", Short: "Make new tables from their backups",
		Long: `Makes a new table from the latest backup of a table, in this cluster or in any other one. The table appears as a whole or not at
all. An existing table is never overwritten: restore beside it with --as.

` + locationHelp + ` The rows pass through
metactl, so it must reach the datanodes. If one of several tables fails, the others are still restored, and the exit code is 1.`,
		Example: `  metactl table restore orders --from /mnt/backups --as orders_old --before 2027-01-04T15:00
  metactl table restore --all --from s3://backups/rows`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error { return f.run(cmd.Context(), env, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "`LOCATION` folder or bucket with the backups")
	flags.BoolVar(&f.all, "all", false, "restore all tables that have a backup there")
	flags.StringVar(&f.as, "as", "", "`NAME` of the new table; a name without a schema stays in the schema of the backup")
	flags.StringVar(&f.selector.ID, "backup", "", "`ID` of the backup, from metactl table backups list")
	flags.StringVar(&f.before, "before", "", "`TIME` use the latest backup that was complete by then: how long ago, such as 1d, or a time in UTC")
	flags.Uint64Var(&f.selector.ClusterID, "cluster", 0, "`ID` of the cluster whose backups count; by default this one, or else the only one")
	flags.Uint32Var(&f.table.Replicas, "replicas", 0, "`N` replicas of each region; by default as in the backup, if there are enough datanodes")
	flags.StringVar(&f.storage, "storage", "", "`KIND` local or shared; by default as in the backup")
	flags.Uint64Var(&f.table.SharedStoreID, "shared-store", 0, "`ID` of the shared store, if the cluster has several")
	f.addAll(flags)
	return cmd
}

// parse checks the flags, and completes f.selector and f.table.
func (f *restoreFlags) parse(tables []metasrv.TableName) (err error) {
	storage, isKnown := storageKinds[f.storage]
	switch {
	case !isKnown:
		return usage.Errorf("--storage is %q; it can be local or shared", f.storage)
	case len(tables) != 1 && (f.as != "" || f.selector.ID != ""):
		return usage.Errorf("--as and --backup need the name of exactly one table")
	case f.before != "" && f.selector.ID != "":
		return usage.Errorf("give either --backup or --before")
	}
	f.table.Storage = storage
	f.selector.ID = backupID(f.selector.ID)
	if f.before != "" {
		before, err := parse.PastTime("--before", f.before, time.Now())
		if err != nil {
			return err
		}
		f.selector.Before = time.UnixMilli(before)
	}
	if f.as == "" {
		return f.check()
	}
	if f.table.As, err = parse.TableName(f.as); err != nil {
		return err
	}
	if !strings.Contains(f.as, ".") {
		f.table.As.Catalog = tables[0].Catalog
		f.table.As.Schema = tables[0].Schema
	}
	return f.check()
}

func (f *restoreFlags) run(ctx context.Context, env *ctl.Env, args []string) error {
	tables, err := parseTablesOrAll(args, f.all)
	if err != nil {
		return err
	}
	if err := f.parse(tables); err != nil {
		return err
	}
	store, err := openStore("from", f.from)
	if err != nil {
		return err
	}
	results := newReport(env)
	err = f.withClient(ctx, env, func(ctx context.Context, c *client.Client, backups *tablebackup.Client) error {
		if _, err := c.Catalog().ListCatalogs(ctx, &metasrvpb.ListCatalogsRequest{}); err != nil { // its response names the cluster
			return err
		}
		f.selector.Prefer = tablebackup.Origin{ClusterID: c.ClusterID(), Incarnation: c.ClusterIncarnation()}
		restore := func(table metasrv.TableName) error { return f.restore(ctx, backups, store, table, results) }
		if err := (storeJob{results, store, tables}).forTables(ctx, restore); err != nil || len(results.Backups) > 0 {
			return err
		}
		return &failure.LocalError{Err: errors.New("no table has such a backup")}
	})
	return results.end(err)
}

func (f *restoreFlags) restore(ctx context.Context, backups *tablebackup.Client, store tablebackup.Store, table metasrv.TableName, results *report) error {
	found, err := tablebackup.Find(ctx, store, table, f.selector)
	if f.all && errors.Is(err, tablebackup.ErrNoBackup) {
		results.Failed = append(results.Failed, failureJSON{table.String(), err.Error()})
		results.env.Err.Printf("warning: table %s is not restored: %v\n", table, err)
		return nil
	}
	if err != nil {
		return withRestoreHint(err, store)
	}
	options := f.table
	options.Options = f.options(results.env, table, "replica")
	restored, err := backups.Restore(ctx, store, found, options)
	if f.all && errors.Is(err, metasrv.ErrTableExists) {
		return errors.New("a table with this name exists, and is left as it is")
	}
	if err != nil {
		return withRestoreHint(err, store)
	}
	described := toJSON(found)
	described.RestoredAs = describe.TableName(restored.GetTableName())
	results.Backups = append(results.Backups, described)
	results.printf("restored table %s from backup %s of %s: %s\n", described.RestoredAs, found.ID, output.Date(found.Time.UnixMilli()), describeSize(found))
	return nil
}

// withRestoreHint adds the next command to an error.
func withRestoreHint(err error, store tablebackup.Store) error {
	list := "metactl table backups list --from " + shell.Quote(store.String())
	switch {
	case errors.Is(err, metasrv.ErrTableExists):
		return failure.HintedError{Err: err, Hint: "A restore never overwrites a table. Choose another name with --as NAME"}
	case errors.Is(err, metasrv.ErrTooFewDatanodes):
		return failure.HintedError{Err: err, Hint: "Start more datanodes, or ask for fewer replicas with --replicas N"}
	case errors.Is(err, metasrv.ErrNoLiveDatanode):
		return failure.HintedError{Err: err, Hint: "Start datanodes, or choose their kind of storage with --storage local or --storage shared"}
	case errors.Is(err, tablebackup.ErrAmbiguous):
		return fmt.Errorf("%w\nChoose one with --cluster ID; see: %s", err, list)
	case errors.Is(err, tablebackup.ErrNoBackup):
		return fmt.Errorf("%w\nList them with: %s", err, list)
	case errors.Is(err, tablebackup.ErrDamaged):
		return fmt.Errorf("%w\nNo table was made. Choose another backup with --backup ID; see: %s", err, list)
	}
	return err
}
