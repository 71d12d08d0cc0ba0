// Package tablebackupcmd implements "metactl table backup", "table restore" and "table backups",
// which work on the rows of tables.
package tablebackupcmd

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"regexp"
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
	"github.com/metasrv/metasrv/internal/shell"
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

// tableFolder matches a path that goes on below a location, which is its first group.
var tableFolder = regexp.MustCompile(`^(?:(.*)/)?tables/[^/.]+\.[^/.]+\.[^/]+(/|$)`)

// noBackupsIn says that a store has no backups at all.
func noBackupsIn(store tablebackup.Store) string {
	text := fmt.Sprint("there are no backups of tables in ", store)
	if parent, isInside := strings.CutSuffix(store.String(), "/tables"); isInside {
		text += "; did you mean " + shell.Quote(parent) + "?"
	}
	return text
}

// backupID returns the value of --backup, also if it was copied from the name of a file.
func backupID(flag string) string { return strings.TrimSuffix(strings.TrimSuffix(flag, "/"), ".json") }

// openStore returns the store that a flag names.
func openStore(flag, location string) (tablebackup.Store, error) {
	if location == "" {
		return nil, usage.Errorf("name the folder or the bucket of the backups: --%s FOLDER, or --%s s3://BUCKET/PREFIX", flag, flag)
	}
	if inside := tableFolder.FindStringSubmatch(location); inside != nil {
		return nil, usage.Errorf("--%s names a place among the backups of one table. Use --%s %s", flag, flag, shell.Quote(cmp.Or(inside[1], ".")))
	}
	if absolute, err := filepath.Abs(location); err == nil && !strings.Contains(location, "://") { // for events and notices
		location = absolute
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
