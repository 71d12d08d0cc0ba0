package tablebackup

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/metasrv/metasrv"
)

// leftoverAge is how long after its last part a backup without a manifest counts as interrupted.
const leftoverAge = 24 * time.Hour

// entries returns the complete backups in a table's folder, the oldest first. It reads no
// manifests.
func (f files) entries(ctx context.Context, table metasrv.TableName, folder string) ([]Backup, error) {
	names, err := f.list(ctx, folder)
	slices.Sort(names)
	var backups []Backup
	for _, name := range names {
		id, hasSuffix := strings.CutSuffix(name, manifestSuffix)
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
	folders, err := f.tableFolders(ctx)
	if err != nil {
		return nil, err
	}
	var tables []metasrv.TableName
	var unknown error
	for _, folder := range folders {
		table, err := f.tableIn(ctx, folder)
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

func (f files) tableFolders(ctx context.Context) (folders []string, err error) {
	names, err := f.list(ctx, tablesFolder)
	for _, name := range names {
		if strings.HasSuffix(name, "/") {
			folders = append(folders, tablesFolder+name)
		}
	}
	return folders, err
}

// tableIn returns the table whose backups are in a folder.
func (f files) tableIn(ctx context.Context, folder string) (metasrv.TableName, error) {
	table, _ := metasrv.ParseTableName(strings.TrimSuffix(strings.TrimPrefix(folder, tablesFolder), "/")) // checked below
	backups, err := f.entries(ctx, table, folder)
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
			err = f.damaged(name, "the file belongs in the folder %s", folderOf(table))
		case !isGone(failure):
			err = failure
		}
	}
	return table, err
}

// List returns the complete backups of a table, the oldest first. It checks only their manifests.
func List(ctx context.Context, store Store, table metasrv.TableName) ([]Backup, error) {
	f := files{store}
	found, err := f.entries(ctx, table, folderOf(table))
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

// checkPartsExist names all missing files of a backup, with one listing.
func (f files) checkPartsExist(ctx context.Context, b Backup) (missing error) {
	folder := b.partsFolder()
	names, err := f.list(ctx, folder)
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, region := range b.Manifest.GetRegions() {
		for _, part := range region.GetParts() {
			if _, exists := slices.BinarySearch(names, part.GetName()); !exists {
				missing = errors.Join(missing, f.damaged(folder+part.GetName(), "the file is missing"))
			}
		}
	}
	return missing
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

// Prune keeps the last keep backups of a table from each Origin, and deletes the older ones, which
// it returns. So neither a new cluster nor a copy deletes the backups of the original. A backup
// that lacks a file doesn't count, and one whose manifest can't be read is never deleted.
func Prune(ctx context.Context, store Store, table metasrv.TableName, keep int) (deleted []Backup, err error) {
	if keep < 1 {
		return nil, metasrv.InvalidArgument("keep", "must be at least 1")
	}
	backups, err := List(ctx, store, table)
	if err != nil {
		return nil, err
	}
	kept := map[Origin]int{}
	for _, b := range slices.Backward(backups) {
		if b.Err != nil {
			continue
		}
		if kept[b.Origin()] < keep {
			err := files{store}.checkPartsExist(ctx, b)
			if err == nil {
				kept[b.Origin()]++
			} else if !errors.Is(err, ErrDamaged) {
				return deleted, err
			}
			continue
		}
		if err := Delete(ctx, store, b); err != nil {
			return deleted, err
		}
		deleted = append(deleted, b)
	}
	return deleted, nil
}

// DeleteLeftovers deletes the files of backups that were interrupted a day or more ago. Each backup
// does that for its own table.
func DeleteLeftovers(ctx context.Context, store Store) error {
	f := files{store}
	folders, err := f.tableFolders(ctx)
	for _, folder := range folders {
		err = errors.Join(err, f.deleteLeftovers(ctx, folder))
	}
	return err
}

// deleteLeftovers is DeleteLeftovers for the folder of one table.
func (f files) deleteLeftovers(ctx context.Context, folder string) error {
	names, err := f.list(ctx, folder)
	if err != nil {
		return err
	}
	slices.Sort(names)
	isRecent := func(t time.Time) bool { return time.Since(t) < leftoverAge }
	for _, name := range names {
		id, isFolder := strings.CutSuffix(name, "/")
		b, isBackup := backupNamed(metasrv.TableName{}, id)
		_, isComplete := slices.BinarySearch(names, id+manifestSuffix)
		if !isFolder || !isBackup || isComplete || isRecent(b.Time) {
			continue
		}
		parts, err := f.list(ctx, folder+name)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(parts, func(part string) bool { return isRecent(timeOfPart(part)) }) {
			continue
		}
		if _, err := f.get(ctx, folder+id+manifestSuffix); !isGone(err) { // a listing may be out of date
			continue
		}
		if err := f.deleteFolder(ctx, folder+name); err != nil {
			return err
		}
	}
	return nil
}
