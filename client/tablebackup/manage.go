package tablebackup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
)

// leftoverAge is the age from which the parts of a backup without a manifest count as left over.
const leftoverAge = 24 * time.Hour

// ErrNoBackup means that a store has no complete backup that fits.
var ErrNoBackup = errors.New("no such backup")

// entries returns the backups in a table's folder whose entry has the given suffix, the oldest
// first. It reads no manifests.
func (f files) entries(ctx context.Context, table metasrv.TableName, folder, suffix string) ([]Backup, error) {
	names, err := f.list(ctx, folder)
	slices.Sort(names)
	var backups []Backup
	for _, name := range names {
		id, hasSuffix := strings.CutSuffix(name, suffix)
		if b, ok := backupNamed(table, id); ok && hasSuffix {
			backups = append(backups, b)
		}
	}
	return backups, err
}

// Tables returns the tables that have a complete backup in store, sorted by name. If a table's name
// is known neither from its folder nor from a manifest, Tables returns the others and an error.
func Tables(ctx context.Context, store Store) ([]metasrv.TableName, error) {
	f := files{store}
	folders, err := f.list(ctx, tablesFolder)
	if err != nil {
		return nil, err
	}
	var tables []metasrv.TableName
	var unknown error
	for _, folder := range folders {
		if !strings.HasSuffix(folder, "/") {
			continue
		}
		table, err := f.tableIn(ctx, tablesFolder+folder)
		switch {
		case errors.Is(err, ErrDamaged), errors.Is(err, errNewerBackup):
			unknown = errors.Join(unknown, err)
		case err == nil:
			tables = append(tables, table)
		case !errors.Is(err, ErrNoBackup):
			return nil, err
		}
	}
	slices.SortFunc(tables, func(a, b metasrv.TableName) int { return strings.Compare(a.String(), b.String()) })
	return tables, unknown
}

// tableIn returns the table whose backups are in a folder.
func (f files) tableIn(ctx context.Context, folder string) (metasrv.TableName, error) {
	table, _ := metasrv.ParseTableName(strings.TrimSuffix(strings.TrimPrefix(folder, tablesFolder), "/")) // checked below
	backups, err := f.entries(ctx, table, folder, manifestSuffix)
	if err != nil || len(backups) > 0 && folderOf(table) == folder {
		return table, err
	}
	err = ErrNoBackup
	for _, b := range backups {
		name := folder + b.ID + manifestSuffix
		manifest, failure := f.getManifest(ctx, name)
		table = nameFromProto(manifest.GetTable().GetTableName())
		switch {
		case failure == nil && folderOf(table) == folder:
			return table, nil
		case failure == nil:
			err = f.damaged(name, "the file belongs into the folder %s", folderOf(table))
		case !isGone(failure):
			err = failure
		}
	}
	return table, err
}

// List returns the complete backups of a table, the oldest first. It checks only their manifests.
func List(ctx context.Context, store Store, table metasrv.TableName) ([]Backup, error) {
	f := files{store}
	found, err := f.entries(ctx, table, folderOf(table), manifestSuffix)
	if err != nil {
		return nil, err
	}
	var backups []Backup
	for _, b := range found {
		b, err := f.load(ctx, b)
		if isGone(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		backups = append(backups, b)
	}
	return backups, nil
}

// Selector chooses among the backups of a table. Its zero value chooses the latest one.
type Selector struct {
	// ID names one backup.
	ID string
	// Before chooses the latest backup that was complete before that time. So the backup has no
	// write that was made later.
	Before time.Time
}

// Find returns the backup of a table that selector chooses, or ErrNoBackup. If its manifest is
// damaged, Find returns that error, and not an older backup.
func Find(ctx context.Context, store Store, table metasrv.TableName, selector Selector) (Backup, error) {
	f := files{store}
	found, err := f.entries(ctx, table, folderOf(table), manifestSuffix)
	if err != nil {
		return Backup{}, err
	}
	limited := !selector.Before.IsZero()
	for _, b := range slices.Backward(found) {
		if selector.ID != "" && b.ID != selector.ID || limited && !b.Time.Before(selector.Before) {
			continue
		}
		b, err := f.load(ctx, b)
		switch {
		case isGone(err):
		case err != nil || b.Err != nil:
			return b, errors.Join(err, b.Err)
		case !limited || b.Manifest.GetCompletedAtMs() < selector.Before.UnixMilli():
			return b, nil
		}
	}
	switch {
	case len(found) == 0:
		return Backup{}, fmt.Errorf("%w: %s has no complete backup of table %s", ErrNoBackup, store, table)
	case selector.ID != "":
		return Backup{}, fmt.Errorf("%w: %s has no backup %s of table %s", ErrNoBackup, store, selector.ID, table)
	}
	return Backup{}, fmt.Errorf("%w: in %s, no backup of table %s was complete before %s", ErrNoBackup, store, table, selector.Before.UTC().Format(time.RFC3339))
}

// Verify reads all files of a backup, and checks their checksums. The error names each file that is
// damaged or missing, and is then ErrDamaged.
func Verify(ctx context.Context, store Store, b Backup, options Options) error {
	if b.Err != nil {
		return b.Err
	}
	meter := newMeter(options)
	meter.plan(len(b.Manifest.GetRegions()), 0, b.Bytes(), 0)
	damage := make([]error, len(b.Manifest.GetRegions()))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(options.parallel())
	for i, region := range b.Manifest.GetRegions() {
		group.Go(func() error {
			for _, part := range region.GetParts() {
				if err := meter.count(ctx, int(part.GetSizeBytes())); err != nil {
					return err
				}
				_, err := files{store}.getPart(ctx, b.partsFolder(), part)
				if err != nil && !errors.Is(err, ErrDamaged) {
					return err
				}
				damage[i] = errors.Join(damage[i], err)
			}
			meter.complete()
			return nil
		})
	}
	err := group.Wait()
	return errors.Join(errors.Join(damage...), err)
}

// Delete deletes a backup.
func Delete(ctx context.Context, store Store, b Backup) error {
	f := files{store}
	if err := f.delete(ctx, b.manifestFile()); err != nil {
		return err
	}
	return f.deleteFolder(ctx, b.partsFolder())
}

// origin tells the clusters apart that save backups to one store. A restored copy of a cluster has
// another incarnation.
type origin struct{ cluster, incarnation uint64 }

// Prune keeps the last keep backups of a table from each cluster, and deletes the others, which it
// returns. So neither a new cluster nor a copy deletes the backups of the original. Backups whose
// manifests can't be read are kept, and don't count. Prune also deletes what interrupted backups
// have left, a day after they began.
func Prune(ctx context.Context, store Store, table metasrv.TableName, keep int) (deleted []Backup, err error) {
	if keep < 1 {
		return nil, metasrv.InvalidArgument("keep", "must be at least 1")
	}
	f := files{store}
	folders, err := f.entries(ctx, table, folderOf(table), "/")
	if err != nil {
		return nil, err
	}
	backups, err := List(ctx, store, table)
	if err != nil {
		return nil, err
	}
	seen := map[origin]int{}
	for _, b := range slices.Backward(backups) {
		from := origin{b.Manifest.GetClusterId(), b.Manifest.GetClusterIncarnation()}
		seen[from]++
		if b.Err != nil || seen[from] <= keep {
			continue
		}
		if err := Delete(ctx, store, b); err != nil {
			return deleted, err
		}
		deleted = append(deleted, b)
	}
	for _, b := range folders {
		isComplete := slices.ContainsFunc(backups, func(complete Backup) bool { return complete.ID == b.ID })
		if isComplete || time.Since(b.Time) < leftoverAge {
			continue
		}
		if err := Delete(ctx, store, b); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}
