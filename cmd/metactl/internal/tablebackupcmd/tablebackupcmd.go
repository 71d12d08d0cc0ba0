// Package tablebackupcmd implements "metactl table backup", "table restore" and "table backups",
// which work on the rows of tables.
package tablebackupcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv"
	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/client"
	"github.com/metasrv/metasrv/client/tablebackup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/parse"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/bytesize"
	"github.com/metasrv/metasrv/internal/plural"
)

const (
	// maxParallel limits --parallel, and so the memory.
	maxParallel = 64
	// minRate keeps a stream from being so slow that its datanode gives it up.
	minRate = 64 << 10
	// progressInterval is the time between two lines of progress.
	progressInterval = 5 * time.Second

	locationHelp = "The location is an existing folder, or s3://BUCKET/PREFIX with credentials in AWS_* variables."
)

// Commands returns the commands that belong below "metactl table".
func Commands(env *ctl.Env) []*cobra.Command {
	return []*cobra.Command{backupCommand(env), restoreCommand(env), backupsCommand(env)}
}

// copyFlags are the flags of the commands that copy rows.
type copyFlags struct {
	rate           bytesize.Flag
	parallel       int
	allowPlaintext bool
}

func (f *copyFlags) addLimits(flags *pflag.FlagSet) {
	flags.Var(&f.rate, "rate", "`SIZE` maximum bytes a second, such as 50MiB; 0 means no limit")
	flags.IntVar(&f.parallel, "parallel", tablebackup.DefaultParallel, "`N` regions that are copied at a time")
}

func (f *copyFlags) addAll(flags *pflag.FlagSet) {
	f.addLimits(flags)
	flags.BoolVar(&f.allowPlaintext, "allow-plaintext", false, "with --cacert, also connect to datanodes without TLS")
}

func (f *copyFlags) check() error {
	switch {
	case f.rate != 0 && f.rate < minRate:
		return usage.Errorf("--rate is %s a second; it must be at least 64KiB, or 0 for no limit", f.rate.String())
	case f.parallel < 1 || f.parallel > maxParallel:
		return usage.Errorf("--parallel must be between 1 and %d", maxParallel)
	}
	return nil
}

// options returns the options for one table. unit is what the progress counts.
func (f *copyFlags) options(env *ctl.Env, table metasrv.TableName, unit string) tablebackup.Options {
	began := time.Now()
	printed := began
	return tablebackup.Options{
		BytesPerSecond: uint64(f.rate), Parallel: f.parallel,
		OnWarning: func(message string) { env.Err.Printf("warning: %s\n", failure.StripGRPCBoilerplate(message)) },
		OnProgress: func(p tablebackup.Progress) {
			if time.Since(printed) < progressInterval {
				return
			}
			printed = time.Now()
			size := output.Size(p.Bytes)
			if p.TotalBytes > 0 {
				size += " of " + output.Size(p.TotalBytes)
			}
			env.Err.Printf("%s: %d of %s, %s after %s\n", table, p.Done, plural.Count(p.Total, unit), size, output.Duration(time.Since(began)))
		},
	}
}

// withClient calls use with clients of metasrv and of its datanodes.
func (f *copyFlags) withClient(ctx context.Context, env *ctl.Env, use func(context.Context, *client.Client, *tablebackup.Client) error) error {
	options, err := env.DatanodeOptions(f.allowPlaintext)
	if err != nil {
		return err
	}
	return env.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		backups := tablebackup.New(c, options...)
		defer func() { _ = backups.Close() }() // its calls have ended
		return use(ctx, c, backups)
	})
}

// openStore returns the store that a flag names.
func openStore(flag, location string) (tablebackup.Store, error) {
	if location == "" {
		return nil, usage.Errorf("name the folder or the bucket of the backups: --%s FOLDER, or --%s s3://BUCKET/PREFIX", flag, flag)
	}
	store, err := backup.OpenFiles(location, backup.Options{})
	if err != nil {
		return nil, usage.Errorf("--%s: %v", flag, err)
	}
	return store, nil
}

// parseTables parses the names of tables, and drops repeated ones.
func parseTables(args []string) (tables []metasrv.TableName, err error) {
	seen := map[metasrv.TableName]bool{}
	for _, arg := range args {
		table, err := parse.TableName(arg)
		if err != nil {
			return nil, err
		}
		if !seen[table] {
			tables = append(tables, table)
		}
		seen[table] = true
	}
	return tables, nil
}

// parseTablesOrAll is parseTables for a command that needs either names or --all.
func parseTablesOrAll(args []string, all bool) ([]metasrv.TableName, error) {
	if (len(args) > 0) == all {
		return nil, usage.Errorf("give either the names of tables or --all")
	}
	return parseTables(args)
}

// forEachTable calls do for each table. With several tables, it prints an error and goes on.
func forEachTable(ctx context.Context, env *ctl.Env, tables []metasrv.TableName, do func(metasrv.TableName) error) error {
	var failed []string
	for _, table := range tables {
		env.Table = table
		err := explain(ctx, do(table))
		switch {
		case err == nil:
			continue
		case len(tables) == 1, ctx.Err() != nil, errors.Is(err, metasrv.ErrPermissionDenied), errors.Is(err, metasrv.ErrUnauthenticated):
			return err
		}
		env.Err.Printf("error: table %s: %s\n", table, failure.Explain(ctx, env, err))
		failed = append(failed, table.String())
	}
	if len(failed) == 0 {
		return nil
	}
	const maxNames = 10
	names := strings.Join(failed[:min(len(failed), maxNames)], ", ")
	if len(failed) > maxNames {
		names += ", …"
	}
	return &failure.LocalError{Err: fmt.Errorf("%d of %d tables have failed: %s", len(failed), len(tables), names)}
}

// explain keeps an error of a datanode or of the store from being blamed on the members.
func explain(ctx context.Context, err error) error {
	_, isFromMetasrv := errors.AsType[*client.Error](err)
	if err == nil || isFromMetasrv || failure.IsInterrupted(ctx, err) {
		return err
	}
	return &failure.LocalError{Err: errors.New(failure.StripGRPCBoilerplate(err.Error()))}
}

// backupJSON is a backup in the JSON output.
type backupJSON struct {
	Table     string    `json:"table"`
	ID        string    `json:"id"`
	Time      time.Time `json:"time"`
	ClusterID uint64    `json:"clusterId,string"`
	// Incarnation is not 0 for a cluster that was restored.
	Incarnation uint64   `json:"clusterIncarnation,string"`
	Rehearsal   bool     `json:"rehearsal,omitempty"`
	Regions     int      `json:"regions"`
	Bytes       uint64   `json:"bytes,string"`
	Programs    []string `json:"programs,omitempty"`
	// RestoredAs is the name of the table that a restore has made.
	RestoredAs string `json:"restoredAs,omitempty"`
	Error      string `json:"error,omitempty"`
}

func toJSON(b tablebackup.Backup) backupJSON {
	described := backupJSON{
		Table: b.Table.String(), ID: b.ID, Time: b.Time, ClusterID: b.Manifest.GetClusterId(),
		Incarnation: b.Manifest.GetClusterIncarnation(), Rehearsal: b.Manifest.GetRehearsal(),
		Regions: len(b.Manifest.GetRegions()), Bytes: b.Bytes(), Programs: b.Programs(),
	}
	if b.Err != nil {
		described.Error = b.Err.Error()
	}
	return described
}

// report prints a line for each step at once, or collects the steps for the JSON output.
type report struct {
	env     *ctl.Env
	Backups []backupJSON `json:"backups"`
	Deleted []backupJSON `json:"deleted,omitempty"`
}

func newReport(env *ctl.Env) *report { return &report{env: env, Backups: []backupJSON{}} }

func (r *report) printf(format string, args ...any) {
	if r.env.Format != output.FormatJSON {
		r.env.Out.Printf(format, args...)
	}
}

func (r *report) addDeleted(deleted ...tablebackup.Backup) {
	for _, b := range deleted {
		r.Deleted = append(r.Deleted, toJSON(b))
		r.printf("deleted backup %s of table %s\n", b.ID, b.Table)
	}
}

// end prints the JSON output, unless the command has failed without a result. It returns err.
func (r *report) end(err error) error {
	if r.env.Format != output.FormatJSON || err != nil && len(r.Backups)+len(r.Deleted) == 0 {
		return err
	}
	return errors.Join(err, output.WriteJSON(r.env.Out, r))
}

// describeSize returns the regions and the bytes of a backup.
func describeSize(b tablebackup.Backup) string {
	return plural.Count(len(b.Manifest.GetRegions()), "region") + ", " + output.Size(b.Bytes())
}
