package tablebackupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/tablearg"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
	metasrvpb "github.com/metasrv/metasrv/proto/metasrv/v1"
)

func backupsCommand(env *ctl.Env) *cobra.Command {
	return usage.Group("backups", "The backups of tables in a folder or a bucket",
		listCommand(env), verifyCommand(env), pruneCommand(env), deleteCommand(env), forgetCommand(env))
}

// storeJob is a command's work on the backups of some tables, or of all if there are none.
type storeJob struct {
	*report
	store  tablebackup.Store
	tables []metasrv.TableName
}

// withStore gives cmd the flag --from, and lets it call run. The command needs no cluster.
func withStore(env *ctl.Env, cmd *cobra.Command, run func(context.Context, storeJob) error) *cobra.Command {
	from := cmd.Flags().String("from", "", "`LOCATION` folder or bucket with the backups")
	cmd.Long += "\n\n" + locationHelp + " The command needs no cluster."
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		store, err := openStore("from", *from)
		if err != nil {
			return err
		}
		tables, err := parseTables(args)
		if err != nil {
			return err
		}
		job := storeJob{newReport(env), store, tables}
		return job.end(run(cmd.Context(), job))
	}
	return cmd
}

// forTables is forEachTable for the job's tables, or else for all with backups in its store. It is
// an error if there are none.
func (j storeJob) forTables(ctx context.Context, do func(metasrv.TableName) error) error {
	tables := j.tables
	var unlisted error
	if len(tables) == 0 {
		tables, unlisted = tablebackup.Tables(ctx, j.store)
	}
	if len(tables) == 0 && unlisted == nil {
		unlisted = errors.New(noBackupsIn(j.store))
	}
	if unlisted != nil && len(tables) > 0 {
		j.env.Err.Printf("error: %s\n", output.EscapeLines(unlisted.Error()))
		unlisted = errors.New("some backups belong to no known table")
	}
	if err := j.forEachTable(ctx, tables, do); err != nil {
		return err
	}
	return explain(ctx, unlisted)
}

func listCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [NAME...] --from LOCATION", Aliases: []string{"ls"}, Short: "List the complete backups of tables, the oldest first",
		Long:    "Lists the complete backups of the named tables, or of all. The id of a backup has its start. Times are in UTC.",
		Example: "  metactl table backups list orders --from /mnt/backups",
	}
	return withStore(env, cmd, func(ctx context.Context, job storeJob) (err error) {
		if len(job.tables) == 0 {
			job.tables, err = tablebackup.Tables(ctx, job.store)
		}
		for _, table := range job.tables {
			backups, err := tablebackup.List(ctx, job.store, table)
			if err != nil {
				return explain(ctx, err)
			}
			for _, b := range backups {
				job.Backups = append(job.Backups, toJSON(b))
			}
		}
		if env.Format != output.FormatJSON && (err == nil || len(job.Backups) > 0) {
			job.printList()
		}
		return explain(ctx, err)
	})
}

func (j storeJob) printList() {
	switch {
	case len(j.tables) == 0:
		j.printf("%s\n", noBackupsIn(j.store))
		return
	case len(j.Backups) == 0:
		j.printf("there are no backups of these tables in %s. Without a name, the command lists all\n", j.store)
		return
	}
	grid := output.NewGrid(j.env.Out, "TABLE", "BACKUP", "COMPLETED", "CLUSTER", "REGIONS", "SIZE", "PROGRAM")
	for _, b := range j.Backups {
		if b.Error != "" {
			grid.Row(b.Table, b.ID, "-", "-", "-", "-", "unreadable")
			j.env.Err.Printf("warning: %s\n", b.Error)
			continue
		}
		grid.Row(b.Table, b.ID, output.Date(b.Completed.UnixMilli()), b.cluster(), output.Number(uint64(b.Regions)), output.Size(b.Bytes),
			strings.Join(b.Programs, ", "))
	}
	grid.Flush()
}

// cluster describes where a backup is from. A restored cluster has the id of its original.
func (b backupJSON) cluster() string {
	switch {
	case b.Rehearsal:
		return output.Number(b.ClusterID) + " (rehearsal)"
	case b.Incarnation != 0:
		return fmt.Sprintf("%d (restore %.4s)", b.ClusterID, fmt.Sprintf("%016x", b.Incarnation))
	}
	return output.Number(b.ClusterID)
}

func verifyCommand(env *ctl.Env) *cobra.Command {
	var limits copyFlags
	cmd := &cobra.Command{
		Use: "verify [NAME...] --from LOCATION", Short: "Read whole backups, and check their checksums",
		Long:    "Reads all backups of the named tables, or of all. It names each damaged or missing file, and then exits with 1.",
		Example: "  metactl table backups verify --from s3://backups/rows --latest",
	}
	id := cmd.Flags().String("backup", "", "`ID` of the only backup to read, with the name of its table")
	latest := cmd.Flags().Bool("latest", false, "read only the latest backup of each table")
	limits.addLimits(cmd.Flags())
	return withStore(env, cmd, func(ctx context.Context, job storeJob) error {
		if *id != "" && (len(job.tables) != 1 || *latest) {
			return usage.Errorf("--backup needs the name of exactly one table, and no --latest")
		}
		if err := limits.check(); err != nil {
			return err
		}
		return job.forTables(ctx, func(table metasrv.TableName) error {
			backups, err := job.find(ctx, table, *id)
			if *latest && err == nil {
				backups = backups[len(backups)-1:]
			}
			for _, b := range backups {
				err = errors.Join(err, job.verify(ctx, b, limits.options(env, table, "region")))
			}
			return err
		})
	})
}

// find returns the backups of a table, or only the one with id. It is an error if there are none.
func (j storeJob) find(ctx context.Context, table metasrv.TableName, id string) ([]tablebackup.Backup, error) {
	backups, err := tablebackup.List(ctx, j.store, table)
	backups = slices.DeleteFunc(backups, func(b tablebackup.Backup) bool { return id != "" && b.ID != backupID(id) })
	if err != nil || len(backups) > 0 {
		return backups, err
	}
	return nil, withRestoreHint(fmt.Errorf("%w of table %s in %s", tablebackup.ErrNoBackup, table, j.store), j.store)
}

func (j storeJob) verify(ctx context.Context, b tablebackup.Backup, options tablebackup.Options) error {
	b.Err = tablebackup.Verify(ctx, j.store, b, options)
	j.Backups = append(j.Backups, toJSON(b))
	if b.Err == nil {
		j.printf("backup %s of table %s is intact: %s\n", b.ID, b.Table, describeSize(b))
	}
	return b.Err
}

func pruneCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "prune [NAME...] --from LOCATION --keep N", Short: "Delete all but the last backups of tables",
		Long: `Keeps the last N backups of the named tables, or of all, and deletes the others. It keeps N from each cluster, also from a restored one.
It also deletes the files of all backups that were interrupted a day or more ago.`,
		Example: "  metactl table backups prune --from /mnt/backups --keep 7",
	}
	keep := cmd.Flags().Int("keep", 0, "`N` number of backups to keep of each table")
	return withStore(env, cmd, func(ctx context.Context, job storeJob) error {
		if *keep < 1 {
			return usage.Errorf("say how many backups to keep of each table: --keep N, with N at least 1")
		}
		if err := tablebackup.DeleteLeftovers(ctx, job.store); err != nil {
			return explain(ctx, err)
		}
		err := job.forTables(ctx, func(table metasrv.TableName) error {
			if _, err := job.find(ctx, table, ""); err != nil {
				return err
			}
			deleted, err := tablebackup.Prune(ctx, job.store, table, *keep)
			job.addDeleted(deleted...)
			return err
		})
		if err == nil && len(job.Deleted) == 0 {
			job.printf("nothing to delete: no table has more than %s from one cluster\n", plural.Count(*keep, "backup"))
		}
		return err
	})
}

func deleteCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete NAME --from LOCATION --backup ID", Args: usage.Args(cobra.ExactArgs(1), "the name of a table"),
		Short:   "Delete one backup of a table",
		Long:    "Deletes a backup that prune keeps, such as a damaged one, or one of a cluster or a table that is gone.",
		Example: "  metactl table backups delete orders --from /mnt/backups --backup 20270104T020000.153Z-k3x7qa",
	}
	id := cmd.Flags().String("backup", "", "`ID` of the backup, from metactl table backups list")
	return withStore(env, cmd, func(ctx context.Context, job storeJob) error {
		if *id == "" {
			return usage.Errorf("name the backup: --backup ID")
		}
		backups, err := job.find(ctx, job.tables[0], *id)
		if err == nil {
			err = tablebackup.Delete(ctx, job.store, backups[0])
		}
		if err == nil {
			job.addDeleted(backups[0])
		}
		return explain(ctx, err)
	})
}

func forgetCommand(env *ctl.Env) *cobra.Command {
	cmd := tablearg.NewCommand(env, "forget NAME", "Stop expecting backups of a table",
		func(ctx context.Context, c *client.Client, name metasrv.TableName) error {
			resp, err := c.TableBackups().ForgetBackups(ctx, &metasrvpb.ForgetTableBackupsRequest{TableName: tablearg.ToProto(name)})
			if err != nil {
				return err
			}
			return env.PrintResponse(resp, func(w *output.Printer) { w.Printf("metasrv no longer expects backups of table %s\n", name) })
		})
	cmd.Long = `Ends the notice of "metactl status" about a table whose backups have stopped on purpose. It deletes no backup.`
	cmd.Example = "  metactl table backups forget orders"
	return cmd
}
