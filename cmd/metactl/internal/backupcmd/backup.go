// Package backupcmd implements "metactl backup" and "metactl snapshot", which save, verify and
// restore the state of a cluster.
package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/ctl"
	"github.com/metasrv/metasrv/cmd/metactl/internal/failure"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
	"github.com/metasrv/metasrv/cmd/metactl/internal/usage"
	"github.com/metasrv/metasrv/internal/plural"
)

// New returns the command "metactl backup".
func New(env *ctl.Env) *cobra.Command {
	list := &cobra.Command{
		Use: "list LOCATION", Args: usage.Args(cobra.ExactArgs(1), "the folder or the bucket of the backups"),
		Short: "List the backups in a folder or a bucket, the oldest first",
		Long: `Lists the backups that "metasrv server --backup-to" has saved, the oldest first. The location is a folder, or s3://BUCKET/PREFIX
with credentials in AWS_* variables. The command needs no cluster. Times are in UTC.`,
		Example: `  metactl backup list /mnt/backups
  metactl backup list s3://backups/metasrv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return wrapBackupError(listBackups(cmd.Context(), env, args[0]))
		},
	}
	verify := &cobra.Command{
		Use: "verify FILE|LOCATION", Args: usage.Args(cobra.ExactArgs(1), "a backup, or the folder or the bucket of the backups"),
		Short: "Read whole backups, with the checks of a restore",
		Long: `Reads a whole backup, or all backups in a folder or in s3://BUCKET/PREFIX. It checks the checksum, the hash of the state, and whether
this release can restore it. It needs no cluster, and exits with 1 if anything is wrong. Files of "metactl snapshot save" are backups, too.`,
		Example: `  metactl backup verify /mnt/backups/metasrv-4830896148323016013-20261221T092500Z-r57.snap
  metactl backup verify s3://backups/metasrv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return wrapBackupError(verifyBackup(cmd.Context(), env, args[0]))
		},
	}
	return usage.Group("backup", "Backups that the metasrv leader saves by schedule", list, verify, backupRestoreCommand(env))
}

func wrapBackupError(err error) error {
	if err == nil {
		return nil
	}
	return &failure.LocalError{Err: err}
}

// savedBackup is one entry in the output of "metactl backup list".
type savedBackup struct {
	File      string    `json:"file"`
	Time      time.Time `json:"time"`
	ClusterID uint64    `json:"clusterId,string"`
	Revision  uint64    `json:"revision,string"`
	Bytes     int64     `json:"bytes,string"`
}

func listBackups(ctx context.Context, env *ctl.Env, location string) error {
	store, err := backup.Open(location, backup.Options{})
	if err != nil {
		return err
	}
	files, err := store.List(ctx)
	if err != nil {
		return err
	}
	saved := make([]savedBackup, len(files))
	for i, f := range files {
		saved[i] = savedBackup{File: f.String(), Time: f.Time, ClusterID: f.ClusterID, Revision: f.Revision, Bytes: f.Bytes}
	}
	snapshots := backup.Snapshots(location)
	if env.Format == output.FormatJSON {
		return output.WriteJSON(env.Out, struct {
			Backups   []savedBackup `json:"backups"`
			Snapshots []string      `json:"snapshots,omitempty"`
		}{saved, snapshots})
	}
	defer printManualSnapshots(env, snapshots)
	if len(saved) == 0 {
		kind := "backups"
		if len(snapshots) > 0 {
			kind = "scheduled backups"
		}
		env.Out.Printf("there are no %s in %s\n", kind, location)
		return nil
	}
	g := output.NewGrid(env.Out, "TIME", "CLUSTER", "REVISION", "SIZE", "FILE")
	for _, s := range saved {
		g.Row(output.Date(s.Time.UnixMilli()), output.Number(s.ClusterID), output.Number(s.Revision), output.Size(uint64(s.Bytes)), s.File)
	}
	g.Flush()
	return nil
}

// printManualSnapshots lists the manual snapshots ("metactl snapshot save") found in the backup
// folder.
func printManualSnapshots(env *ctl.Env, files []string) {
	if len(files) == 0 {
		return
	}
	env.Out.Printf("\nThe folder has %s under other names, such as those of metactl snapshot save:\n", plural.Count(len(files), "snapshot"))
	for _, file := range files {
		env.Out.Printf("  %s\n", file)
	}
	env.Out.Printf("To look at one: metactl snapshot inspect FILE. To restore one, name the file itself.\n")
}

// verifiedBackup describes a backup that passed verification.
type verifiedBackup struct {
	File      string `json:"file"`
	ClusterID uint64 `json:"clusterId,string"`
	Revision  uint64 `json:"revision,string"`
	Keys      uint64 `json:"keys,string"`
	Bytes     int64  `json:"bytes,string"`
	Hash      string `json:"stateHash"`
}

// readBackup reads a whole backup and checks it.
func readBackup(ctx context.Context, path string) (verifiedBackup, error) {
	file, err := backup.OpenFile(ctx, path)
	if err != nil {
		return verifiedBackup{}, err
	}
	defer func() { _ = file.Close() }() // read-only, so the error is irrelevant
	info, err := backup.Verify(file)
	if err != nil {
		return verifiedBackup{}, fmt.Errorf("%s: %w", path, err)
	}
	return verifiedBackup{
		File: path, ClusterID: info.ClusterID, Revision: info.Revision, Keys: info.Keys, Bytes: info.Bytes, Hash: fmt.Sprintf("%016x", info.Hash),
	}, nil
}

func verifyBackup(ctx context.Context, env *ctl.Env, path string) error {
	if isStore, err := backup.IsStore(path); err != nil {
		return err
	} else if isStore {
		return verifyBackups(ctx, env, path)
	}
	b, err := readBackup(ctx, path)
	switch {
	case err != nil:
		return err
	case env.Format == output.FormatJSON:
		return output.WriteJSON(env.Out, b)
	}
	printVerifiedBackup(env, b)
	return nil
}

func printVerifiedBackup(env *ctl.Env, b verifiedBackup) {
	env.Out.Printf("%s is complete: %s, revision %d of cluster %d, hash %s\n", b.File, plural.Count(b.Keys, "key"), b.Revision, b.ClusterID, b.Hash)
}

// verifyBackups verifies all backups in a store. It returns an error if one of them is damaged.
func verifyBackups(ctx context.Context, env *ctl.Env, location string) error {
	store, err := backup.Open(location, backup.Options{})
	if err != nil {
		return err
	}
	files, err := store.List(ctx)
	if err != nil {
		return err
	}
	if len(files) == 0 {
		return fmt.Errorf("there are no backups in %s", location)
	}
	good := []verifiedBackup{}
	var errs []error
	for _, f := range files {
		b, err := readBackup(ctx, backup.Path(store, f.Name))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		good = append(good, b)
		if env.Format != output.FormatJSON {
			printVerifiedBackup(env, b)
		}
	}
	if env.Format == output.FormatJSON {
		errs = append(errs, output.WriteJSON(env.Out, map[string]any{"backups": good}))
	}
	return errors.Join(errs...)
}
