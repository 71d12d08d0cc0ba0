package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/metasrv/metasrv/internal/bucket"
	"github.com/metasrv/metasrv/internal/shell"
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
	return &folderStore{dir: location, Options: o}, nil
}

// IsRemote reports whether location is an s3:// URL.
func IsRemote(location string) bool { return strings.HasPrefix(location, bucket.Scheme) }

// OpenFile opens the backup at a local path or an s3:// URL. The file need not follow the naming
// scheme of Name.
func OpenFile(ctx context.Context, file string) (io.ReadCloser, error) {
	return Options{}.OpenFile(ctx, file)
}

// OpenFile is like the function OpenFile, with the options o.
func (o Options) OpenFile(ctx context.Context, file string) (io.ReadCloser, error) {
	if !IsRemote(file) {
		return os.Open(file)
	}
	store, err := openBucket(strings.TrimSuffix(file, path.Base(file)), o)
	if err != nil {
		return nil, err
	}
	return store.open(ctx, path.Base(file))
}

// IsStore reports whether location is a folder or bucket prefix, as opposed to a single backup
// file. It returns an error if a local path doesn't exist.
func IsStore(location string) (bool, error) {
	if IsRemote(location) {
		return !strings.HasSuffix(location, nameSuffix), nil
	}
	info, err := os.Stat(location)
	return err == nil && info.IsDir(), err
}

// Path returns the file path or s3:// URL of the named backup in s, in the form that OpenFile
// accepts.
func Path(s Store, name Name) string {
	if IsRemote(s.String()) {
		return s.String() + "/" + name.String()
	}
	return filepath.Join(s.String(), name.String())
}

// ResolveBackupPath returns the path of the backup to restore: source itself if it is a file, or
// else the newest backup in source. It fails if the choice is ambiguous, such as between two
// clusters.
func ResolveBackupPath(ctx context.Context, source string) (string, error) {
	return Options{}.ResolveBackupPath(ctx, source)
}

// ResolveBackupPath is like the function ResolveBackupPath, with the options o.
func (o Options) ResolveBackupPath(ctx context.Context, source string) (string, error) {
	return o.ResolveClusterBackupPath(ctx, source, 0)
}

// ResolveClusterBackupPath is like ResolveBackupPath, but chooses among the backups of one cluster,
// unless clusterID is 0.
func (o Options) ResolveClusterBackupPath(ctx context.Context, source string, clusterID uint64) (string, error) {
	if isStore, err := IsStore(source); err != nil || !isStore {
		return source, err
	}
	store, err := Open(source, o)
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
	files = slices.DeleteFunc(files, func(f File) bool { return clusterID != 0 && f.ClusterID != clusterID })
	if len(files) == 0 {
		return "", fmt.Errorf("%s has no backups of cluster %d, only of other clusters", source, clusterID)
	}
	if err := checkLatestUnambiguous(files); err != nil {
		return "", fmt.Errorf("%w: name the file to restore. See: metactl backup list %s", err, shell.Arg(source))
	}
	return Path(store, files[len(files)-1].Name), nil
}

// checkLatestUnambiguous returns an error if the newest file is not clearly the right backup to
// restore. It detects mixed clusters, histories that diverged after a restore, and clock skew.
// files must be sorted and not empty.
func checkLatestUnambiguous(files []File) error {
	latest := files[len(files)-1].Name
	began := false // true once a backup of latest's incarnation was seen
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

// Snapshots returns the paths of the snapshot files in location, excluding scheduled backups,
// temporary files and unreadable files. It returns nil for a bucket.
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
	defer func() { _ = f.Close() }() // read-only, so the error doesn't matter
	return snapshot.HasMagic(f)
}
