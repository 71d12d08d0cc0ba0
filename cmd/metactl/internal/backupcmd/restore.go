package backupcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/shell"
)

// restoreFlags lists the flags that "metactl backup restore" forwards to "metasrv restore".
var restoreFlags = []struct{ name, usage string }{
	{"member-id", "`NAME` name of the new member"},
	{"data-dir", "`FOLDER` data folder of the new member, which must be absent or empty"},
	{"raft-addr", "`HOST:PORT` address at which other members will reach it"},
	{"advertise-raft-addr", "`HOST:PORT` the same, if the member listens on another address"},
	{"longest-lease", "`DURATION` longest lease that was set after the backup, if leases were made longer"},
	{"log-store", "`STORE` format of the log: boltdb or wal"},
	{"peer-cert-file", "`FILE` certificate for connections between members"},
	{"peer-key-file", "`FILE` private key of --peer-cert-file"},
	{"peer-trusted-ca-file", "`FILE` CA of the other members"},
	{"config", "`FILE` configuration file of the new member, which can have all of these settings"},
}

func backupRestoreCommand(env *ctl.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore FILE|LOCATION", Args: usage.Args(cobra.ExactArgs(1), "a backup, or the folder or the bucket of the backups"),
		Short: "Create the first member of a new cluster from a backup",
		Long: `Creates the data folder of a member from a backup, or from the latest one in a folder or in s3://BUCKET/PREFIX. Run it on the machine of
the new member.
It runs "metasrv restore", so the program metasrv must be in the folder of metactl or in the PATH. "metasrv restore --help" explains
what happens to the old members.`,
		Example: `  metactl backup restore /mnt/backups --member-id r1 --data-dir /var/lib/metasrv --raft-addr 10.0.0.1:3003`,
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	for _, f := range restoreFlags {
		flags.String(f.name, "", f.usage)
	}
	rehearsal := flags.Bool("rehearsal", false, "create a copy that is safe beside the running cluster")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var passed []string
		if *rehearsal {
			passed = append(passed, "--rehearsal")
		}
		flags.Visit(func(f *pflag.Flag) {
			for _, known := range restoreFlags {
				if f.Name == known.name {
					passed = append(passed, "--"+f.Name, f.Value.String())
				}
			}
		})
		return wrapBackupError(restoreBackup(cmd.Context(), env, args[0], passed))
	}
	return cmd
}

// restoreBackup runs "metasrv restore" with flags on the backup at source. If source is a folder or
// bucket, it uses the latest backup there.
func restoreBackup(ctx context.Context, env *ctl.Env, source string, flags []string) error {
	program, err := findMetasrv()
	if err != nil {
		return err
	}
	if source, err = backup.ResolveBackupPath(ctx, source); err != nil {
		return err
	}
	b, err := readBackup(ctx, source)
	if err != nil {
		folder := cmp.Or(strings.TrimSuffix(source, filepath.Base(source)), ".")
		return fmt.Errorf("%w\nOther backups: metactl backup list %s", err, shell.Arg(folder))
	}
	cmd := exec.CommandContext(ctx, program, append([]string{"restore", source}, flags...)...)
	var out, failure bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &failure
	if err := cmd.Run(); err != nil {
		if said := strings.TrimPrefix(strings.TrimSpace(failure.String()), "metasrv: "); said != "" {
			return errors.New(said)
		}
		return fmt.Errorf("%s restore: %w", program, err)
	}
	if env.Format == output.FormatJSON {
		return output.WriteJSON(env.Out, b)
	}
	env.Out.Printf("%s", output.EscapeLines(out.String()))
	return nil
}

// findMetasrv returns the path of the program metasrv.
func findMetasrv() (string, error) {
	if own, err := os.Executable(); err == nil {
		beside := filepath.Join(filepath.Dir(own), "metasrv")
		if path, err := exec.LookPath(beside); err == nil {
			return path, nil
		}
	}
	path, err := exec.LookPath("metasrv")
	if err != nil {
		return "", errors.New("the program metasrv is neither in the folder of metactl nor in the PATH. " +
			"Install it on this machine, which is that of the new member")
	}
	return path, nil
}
