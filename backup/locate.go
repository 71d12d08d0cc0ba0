package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/metasrv/metasrv/raftfsm/snapshot"
)

// Open returns the store at a location, which is a folder or s3://BUCKET/PREFIX. It does not access
// the location.
func Open(location string, o Options) (Store, error) {
	scheme, _, isURL := strings.Cut(location, "://")
	switch {
	case location == "":
		return nil, errors.New("name a folder, or s3://BUCKET/PREFIX")
	case IsRemote(location):
		return openBucket(location, o)
	case isURL:
		return nil, fmt.Errorf("%q has the scheme %s; it can be a folder, or s3://BUCKET/PREFIX", location, scheme)
	}
	return &folder{dir: location, Options: o}, nil
}

// IsRemote reports whether a location is not on this machine.
func IsRemote(location string) bool { return strings.HasPrefix(location, bucketScheme) }

// OpenFile opens a backup by its path, whatever its name is.
func OpenFile(ctx context.Context, file string) (io.ReadCloser, error) {
	if !IsRemote(file) {
		return os.Open(file)
	}
	store, err := openBucket(strings.TrimSuffix(file, path.Base(file)), Options{})
	if err != nil {
		return nil, err
	}
	return store.open(ctx, path.Base(file))
}

// IsStore reports whether a location is a store, and not a backup. It returns an error if a
// location on this machine doesn't exist.
func IsStore(location string) (bool, error) {
	if IsRemote(location) {
		return !strings.HasSuffix(location, nameSuffix), nil
	}
	info, err := os.Stat(location)
	return err == nil && info.IsDir(), err
}

// Path returns the path of a backup, for OpenFile.
func Path(s Store, name Name) string {
	if IsRemote(s.String()) {
		return s.String() + "/" + name.String()
	}
	return filepath.Join(s.String(), name.String())
}

// Choose returns the path of the backup to restore. That is source, or the latest backup in source
// if source is a store. It returns an error if the latest backup may have the wrong state.
func Choose(ctx context.Context, source string) (string, error) {
	if isStore, err := IsStore(source); err != nil || !isStore {
		return source, err
	}
	store, err := Open(source, Options{})
	if err != nil {
		return "", err
	}
	files, err := store.List(ctx)
	if err != nil {
		return "", err
	}
	if len(files) == 0 {
		return "", fmt.Errorf("there are no backups in %s", source)
	}
	if err := checkChoice(files); err != nil {
		return "", fmt.Errorf("%w: name the file to restore. See: metactl backup list %s", err, source)
	}
	return Path(store, files[len(files)-1].Name), nil
}

// checkChoice returns an error if the latest backup may not have the latest state, or if that state
// may be of another cluster. files must be sorted, and not empty.
func checkChoice(files []File) error {
	latest := files[len(files)-1].Name
	began := false // whether the incarnation of latest had begun
	for _, f := range files {
		own := f.sameCluster(latest)
		began = began || own
		switch {
		case f.ClusterID != latest.ClusterID:
			return fmt.Errorf("there are backups of clusters %d and %d", f.ClusterID, latest.ClusterID)
		case !own && began:
			return fmt.Errorf("cluster %d was restored, but also went on without the restore: %s and %s have different states", latest.ClusterID, f, latest)
		case own && f.Revision > latest.Revision:
			return fmt.Errorf("%s has the latest time, but %s has a later revision, because a clock was wrong", latest, f)
		}
	}
	return nil
}

// Snapshots returns the paths of the snapshots in a folder that don't have the names of backups,
// and are not being written. It returns none for a bucket, and skips files that it can't read.
func Snapshots(location string) (paths []string) {
	entries, _ := os.ReadDir(location) // Store.List reports the error
	for _, e := range entries {
		file := filepath.Join(location, e.Name())
		if _, scheduled := ParseName(e.Name()); !scheduled && !strings.HasSuffix(e.Name(), ".part") && isSnapshot(file) {
			paths = append(paths, file)
		}
	}
	return paths
}

func isSnapshot(file string) bool {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // it was only read
	return snapshot.Begins(f)
}
