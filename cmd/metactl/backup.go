package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/metasrv/metasrv/backup"
	"github.com/metasrv/metasrv/cmd/metactl/internal/output"
)

func (a *app) backupCommand() *cobra.Command {
	list := &cobra.Command{
		Use: "list LOCATION", Args: expectArgs(cobra.ExactArgs(1), "the folder or the bucket of the backups"),
		Short: "List the backups in a folder or a bucket, the oldest first",
		Long: `Lists the backups that "metasrv server --backup-to" has saved, the oldest first. The location is a folder, or s3://BUCKET/PREFIX
with credentials in AWS_* variables. The command needs no cluster. Times are in UTC.`,
		Example: `  metactl backup list /mnt/backups
  metactl backup list s3://backups/metasrv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return wrapBackupError(a.listBackups(cmd.Context(), args[0]))
		},
	}
	verify := &cobra.Command{
		Use: "verify FILE|LOCATION", Args: expectArgs(cobra.ExactArgs(1), "a backup, or the folder or the bucket of the backups"),
		Short: "Read whole backups, with the checks of a restore",
		Long: `Reads a whole backup, or all backups in a folder or in s3://BUCKET/PREFIX. It checks the checksum, the hash of the state, and whether
this release can restore it. It needs no cluster, and exits with 1 if anything is wrong. Files of "metactl snapshot save" are backups, too.`,
		Example: `  metactl backup verify /mnt/backups/metasrv-4830896148323016013-20261221T092500Z-r57.snap
  metactl backup verify s3://backups/metasrv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			return wrapBackupError(a.verifyBackup(cmd.Context(), args[0]))
		},
	}
	return commandGroup("backup", "Backups that the metasrv leader saves by schedule", list, verify, a.backupRestoreCommand())
}

// backupError wraps an error of the backup store. The cluster is not involved, so metactl skips its
// usual endpoint diagnosis.
type backupError struct{ error }

func (e *backupError) Unwrap() error { return e.error }

func wrapBackupError(err error) error {
	if err == nil {
		return nil
	}
	return &backupError{err}
}

// savedBackup is one entry in the output of "metactl backup list".
type savedBackup struct {
	File      string    `json:"file"`
	Time      time.Time `json:"time"`
	ClusterID uint64    `json:"clusterId,string"`
	Revision  uint64    `json:"revision,string"`
	Bytes     int64     `json:"bytes,string"`
}

func (a *app) listBackups(ctx context.Context, location string) error {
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
	if a.format == output.FormatJSON {
		return output.WriteJSON(a.out, struct {
			Backups   []savedBackup `json:"backups"`
			Snapshots []string      `json:"snapshots,omitempty"`
		}{saved, snapshots})
	}
	defer a.printManualSnapshots(snapshots)
	if len(saved) == 0 {
		kind := "backups"
		if len(snapshots) > 0 {
			kind = "scheduled backups"
		}
		a.out.Printf("there are no %s in %s\n", kind, location)
		return nil
	}
	g := output.NewGrid(a.out, "TIME", "CLUSTER", "REVISION", "SIZE", "FILE")
	for _, s := range saved {
		g.Row(output.Date(s.Time.UnixMilli()), output.Number(s.ClusterID), output.Number(s.Revision), output.Size(uint64(s.Bytes)), s.File)
	}
	g.Flush()
	return nil
}

// printManualSnapshots lists the manual snapshots ("metactl snapshot save") found in the backup
// folder.
func (a *app) printManualSnapshots(files []string) {
	if len(files) == 0 {
		return
	}
	a.out.Printf("\nThe folder has %s under other names, such as those of metactl snapshot save:\n", output.Plural(uint64(len(files)), "snapshot"))
	for _, file := range files {
		a.out.Printf("  %s\n", file)
	}
	a.out.Printf("To look at one: metactl snapshot inspect FILE. To restore one, name the file itself.\n")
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

func (a *app) verifyBackup(ctx context.Context, path string) error {
	if isStore, err := backup.IsStore(path); err != nil {
		return err
	} else if isStore {
		return a.verifyBackups(ctx, path)
	}
	b, err := readBackup(ctx, path)
	switch {
	case err != nil:
		return err
	case a.format == output.FormatJSON:
		return output.WriteJSON(a.out, b)
	}
	a.printVerifiedBackup(b)
	return nil
}

func (a *app) printVerifiedBackup(b verifiedBackup) {
	a.out.Printf("%s is complete: %s, revision %d of cluster %d, hash %s\n", b.File, output.Plural(b.Keys, "key"), b.Revision, b.ClusterID, b.Hash)
}

// verifyBackups verifies all backups in a store. It returns an error if one of them is damaged.
func (a *app) verifyBackups(ctx context.Context, location string) error {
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
		if a.format != output.FormatJSON {
			a.printVerifiedBackup(b)
		}
	}
	if a.format == output.FormatJSON {
		errs = append(errs, output.WriteJSON(a.out, map[string]any{"backups": good}))
	}
	return errors.Join(errs...)
}
